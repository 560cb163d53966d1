package readcmd

import (
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// tableName parses db.table, and returns it in lower case, without backquotes: `Shop`.Orders
// becomes shop.orders. ok is false if there is no dot. A half that was in backquotes passes through
// quote, with which the caller can escape wildcards.
func tableName(s string, quote func(string) string) (name string, ok bool) {
	// If the backquotes do not enclose a half exactly, they are a part of the name.
	literally := func() (string, bool) { return strings.ToLower(s), strings.Contains(s, ".") }
	trimmed := strings.TrimSpace(s)
	db, table, hasDot := strings.Cut(trimmed, ".")
	if strings.HasPrefix(trimmed, "`") {
		inner, after, closed := cutBackquoted(trimmed)
		table, hasDot = strings.CutPrefix(after, ".")
		if !closed || !hasDot {
			return literally()
		}
		db = quote(inner)
	}
	if !hasDot {
		return "", false
	}
	if strings.HasPrefix(table, "`") {
		inner, after, closed := cutBackquoted(table)
		if !closed || after != "" {
			return literally()
		}
		table = quote(inner)
	}
	return strings.ToLower(db + "." + table), true
}

// cutBackquoted cuts s, which begins with a backquote, at the closing one. Inside a name, two
// backquotes stand for one.
func cutBackquoted(s string) (name, after string, closed bool) {
	const pair = "\x00" // hides two backquotes from the search
	name, after, closed = strings.Cut(strings.ReplaceAll(s[1:], "``", pair), "`")
	return strings.ReplaceAll(name, pair, "`"), strings.ReplaceAll(after, pair, "``"), closed
}

var (
	noWildcards = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`)
	noSlashes   = strings.NewReplacer("/", "\x00") // a name is no path
)

// matches tells whether a value of --table means the table. The id of a partition means its table,
// and so does a former name.
func matches(pattern string, t *export.Table) (bool, error) {
	if id, err := strconv.ParseInt(pattern, 10, 64); err == nil {
		return id == t.Info.ID || slices.Contains(t.Info.RowIDs(), id), nil
	}
	p, ok := tableName(pattern, noWildcards.Replace)
	for _, name := range append([]string{t.Name()}, t.Aliases...) {
		matched, err := path.Match(noSlashes.Replace(p), noSlashes.Replace(strings.ToLower(name)))
		if err != nil || !ok {
			return false, term.Usagef("--table is db.table or an id, not %q", pattern)
		}
		if matched {
			return true, nil
		}
	}
	return false, nil
}

// matchesAny tells whether a value of --table means one of the tables.
func matchesAny(pattern string, tables []*export.Table) bool {
	return slices.ContainsFunc(tables, func(t *export.Table) bool {
		matched, _ := matches(pattern, t) // matchingTables checks the form
		return matched
	})
}

// splitPatterns splits the values of --table that are lists. A name can have a comma or a space, so
// a value that matches a table without being split is no list.
func splitPatterns(values []string, tables []*export.Table) (patterns []string) {
	isNoTable := func(p string) bool {
		return !strings.Contains(p, ".") && strings.Trim(p, "0123456789") != ""
	}
	for _, v := range values {
		list := term.SplitList(v)
		if len(list) == 0 || matchesAny(v, tables) || slices.ContainsFunc(list, isNoTable) {
			list = []string{v}
		}
		patterns = append(patterns, list...)
	}
	return patterns
}

var errNoTables = &errs.Error{Class: errs.ErrUsage, Op: "usage",
	Reason: "there are no tables of TiDB in these stores at this time",
	Advice: hint.Say("for all rows by their keys: `dump --at T DIR`; if only the schema is " +
		"lost: `dump --format sql --schema FILE --at T DIR`")}

// matchingTables returns the tables that the values of --table mean. Without values, these are all
// tables outside of TiDB's system databases. An empty result is an error.
func matchingTables(all []*export.Table, patterns []string) (out []*export.Table, err error) {
	patterns = splitPatterns(patterns, all)
	for _, t := range all {
		selected := len(patterns) == 0 && !report.SystemDB(t.DB.Name)
		for _, p := range patterns {
			matched, err := matches(p, t)
			if err != nil {
				return nil, err
			}
			selected = selected || matched
		}
		if selected {
			out = append(out, t)
		}
	}
	switch {
	case len(all) == 0:
		return nil, errNoTables
	case len(out) == 0:
		return nil, noMatchError(patterns)
	}
	return out, nil
}

// checkAllPatternsMatch refuses values of --table that mean none of the tables.
func checkAllPatternsMatch(tables []*export.Table, patterns []string) error {
	unused := slices.DeleteFunc(splitPatterns(patterns, tables), func(p string) bool {
		return matchesAny(p, tables)
	})
	if len(unused) == 0 {
		return nil
	}
	return noMatchError(unused)
}

func noMatchError(patterns []string) error {
	return &errs.Error{Class: errs.ErrUsage, Op: "usage",
		Reason: strings.TrimSpace("no table matches " + strings.Join(patterns, ", ")),
		Advice: hint.Say("`tables --include-dropped DIR…` lists them")}
}
