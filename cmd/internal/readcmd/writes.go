package readcmd

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
)

// This file chooses the keys in which history and diff look for writes.

// refuseIfUnversioned refuses the data of RawKV with API V1, in which no time is stored.
func refuseIfUnversioned(op string, stores export.Stores, dirs []string) error {
	if stores.Raw.Versioned() {
		return nil
	}
	return &errs.Error{Class: errs.ErrUsage, Op: op,
		Reason: fmt.Sprintf("raw data of API %s has no versions, so the stores do not tell when a "+
			"key was written", stores.Raw),
		Advice: hint.Say("print the present pairs: `dump %D`", dirs)}
}

// writeScope is the keys in which a command looks for writes.
type writeScope struct {
	*export.Cluster
	// tables is nil if the command works on plain keys.
	tables []*export.Table
	// withOthers tells that the keys of other applications count beside the tables.
	withOthers bool
}

// selectWrites is selectTables for commands that can also work on plain keys. They do so if k has a
// range, or if there is no readable schema and no --table.
func (a *App) selectWrites(cmd *cobra.Command, stores export.Stores, query tableQuery,
	k *keyRange) (s writeScope, err error) {
	if k.isGiven() {
		if len(query.patterns) > 0 {
			return s, term.Usagef("--table and --key-from or --key-to exclude each other")
		}
		s.Cluster, _, _, err = a.readSchema(cmd, stores, query)
		if err != nil && !errors.Is(err, export.ErrNoSchema) { // keys need no schema
			return s, err
		}
		s.Lower, s.Upper = k.lower, k.upper
		a.warnOfBoundsWithoutKeyspace(cmd, k.lower, k.upper)
		return s, nil
	}
	query.mayHaveNoTables = len(query.patterns) == 0 && cmd.Flags().Changed("keyspace")
	// selectTables returns a cluster beside an error only if it could select no table.
	s.Cluster, s.tables, err = a.selectTables(cmd, stores, query)
	switch {
	case s.Cluster == nil || len(query.patterns) > 0:
		return s, err
	case errors.Is(err, errs.ErrCorrupt):
		a.Warn("the schema cannot be read: the output has keys instead of tables")
		return writeScope{Cluster: s.Cluster}, nil
	case errors.Is(err, errNoTables):
		return writeScope{Cluster: s.Cluster}, nil
	case hasSchemaFlag(cmd):
		return s, err
	}
	onlySystemTables := err
	hasOthers, err := s.AddOtherKeys(cmd.Context())
	if err != nil {
		return s, err
	}
	s.withOthers = true
	if onlySystemTables != nil && !hasOthers {
		return s, onlySystemTables
	}
	s.tables = append([]*export.Table{}, s.tables...) // never nil
	return s, nil
}

// sayUncounted explains an empty result with the writes that the command has not looked for.
func (a *App) sayUncounted(s writeScope, isEmpty bool) {
	if isEmpty && s.withOthers {
		a.Say("not counted: TiDB's schema, its own tables, and rows that are left from an " +
			"earlier DROP or TRUNCATE. For all keys, use --key-from 00")
	}
}

// spanFinderOfWrites is spanFinderOf for a command that also takes a range of keys.
func (a *App) spanFinderOfWrites(cmd *cobra.Command, query tableQuery, k *keyRange) spanFinder {
	if k.isGiven() {
		return spanFinderOfKeys(k.lower, k.upper)
	}
	return a.spanFinderOf(cmd, query)
}
