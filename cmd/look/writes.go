package look

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/export"
)

// This file chooses the keys in which history and diff look for writes.

// refuseIfUnversioned refuses the data of RawKV with API V1, in which no time is stored.
func refuseIfUnversioned(op string, stores *cluster.Cluster, dirs []string) error {
	if stores.Raw.Versioned() {
		return nil
	}
	return &base.Error{Class: base.ErrUsage, Op: op,
		Reason: fmt.Sprintf("raw data of API %s has no versions, so the stores do not tell when a "+
			"key was written", stores.Raw),
		Advice: advice.Say("print the present pairs: `dump %D`", dirs)}
}

// writeScope is the keys in which a command looks for writes.
type writeScope struct {
	*export.Cluster
	// tables is nil if the command works on plain keys. unread names the parts of the schema that
	// do not decode.
	tables []*export.Table
	unread []string
	// others are the ranges in which other applications can have keys beside the tables; nil if the
	// operator has selected tables or keys. hasOthers tells that there are such keys.
	others    []cluster.Span
	hasOthers bool
}

// selectWrites is selectTables for commands that can also work on plain keys. They do so if k has a
// range, or if there is no readable schema and no --table.
func (a *App) selectWrites(cmd *cobra.Command, stores *cluster.Cluster, query tableQuery,
	k *keyRange) (s writeScope, err error) {
	if k.isGiven() {
		if len(query.patterns) > 0 {
			return s, console.Usagef("--table and --key-from or --key-to exclude each other")
		}
		s.Cluster, _, _, err = a.readSchema(cmd, stores, query.readTS)
		if err != nil && !errors.Is(err, export.ErrNoSchema) { // keys need no schema
			return s, err
		}
		s.Lower, s.Upper = k.lower, k.upper
		a.warnOfBoundsWithoutKeyspace(cmd, k.lower, k.upper)
		return s, nil
	}
	query.mayHaveNoTables = len(query.patterns) == 0 && cmd.Flags().Changed("keyspace")
	// selectTables returns a cluster beside an error only if it could select no table.
	s.Cluster, s.tables, s.unread, err = a.selectTables(cmd, stores, query)
	switch {
	case s.Cluster == nil || len(query.patterns) > 0:
		return s, err
	case errors.Is(err, base.ErrCorrupt):
		a.Warn("the schema cannot be read: the output has keys instead of tables")
		a.FailWith(err)
		return writeScope{Cluster: s.Cluster}, nil
	case errors.Is(err, errNoTables):
		return writeScope{Cluster: s.Cluster}, nil
	case hasSchemaFlag(cmd):
		return s, err
	}
	onlySystemTables := err
	if s.others, s.hasOthers, err = s.AddOtherKeys(cmd.Context()); err != nil {
		return s, err
	}
	if onlySystemTables != nil && !s.hasOthers {
		return s, onlySystemTables
	}
	s.tables = append([]*export.Table{}, s.tables...) // never nil
	return s, nil
}

// sayUncounted names the writes that a result leaves out. Some are left out always, so it names
// those only if the result is empty.
func (a *App) sayUncounted(s writeScope, isEmpty bool) {
	if s.tables == nil || s.others != nil {
		a.warnOfRawKeys(s.Cluster.Cluster)
	}
	// Missing ranges of other keys are only warnings: the rows of the tables are complete. In most
	// clusters of TiDB, these ranges are empty.
	if s.hasOthers || isEmpty {
		for _, line := range s.IncompleteKeys(s.others...).Lines() {
			a.Warn("outside of TiDB's tables, %s", line)
		}
	}
	if !isEmpty || s.tables == nil {
		return
	}
	uncounted := "the rows from before a DROP or TRUNCATE"
	if s.others != nil {
		uncounted = "TiDB's schema, its own tables, and " + uncounted
	}
	a.Say("not counted: %s. For all keys, use --key-from 00", uncounted)
}
