package tidb

import (
	"encoding/json"
	"fmt"
	"strings"
	"unicode"
)

// This file makes the statements that a dump keeps out of CREATE TABLE: placement policies, TiFlash
// replicas, the start of TTL, and new kinds of indexes. They run after the rows are loaded, so a
// cluster that refuses them still gets the rows.

// PolicyRange holds the keys of all placement policies.
func PolicyRange() (lower, upper []byte) { return []byte("mPolicies"), []byte("mPoliciet") }

// PolicyRef names the placement policy of a database, a table or a partition.
type PolicyRef struct {
	Name name `json:"name"`
}

// ParsePolicy reads the value of a key in PolicyRange: a byte with the version of the form, and
// JSON. It returns the name and the statement that makes the policy.
// Source: pingcap/tidb v8.5 pkg/meta/model/placement.go.
func ParsePolicy(value []byte) (policy, create string, err error) {
	if len(value) > 0 && value[0] == 0 {
		value = value[1:]
	}
	var x map[string]any
	var ref PolicyRef
	if err := json.Unmarshal(value, &x); err != nil {
		return "", "", fmt.Errorf("PolicyInfo: %w", err)
	}
	if err := json.Unmarshal(value, &ref); err != nil {
		return "", "", fmt.Errorf("PolicyInfo: %w", err)
	}
	create = "CREATE PLACEMENT POLICY IF NOT EXISTS " + Quote(string(ref.Name))
	for _, o := range []string{"primary_region", "regions", "schedule", "constraints",
		"leader_constraints", "voters", "voter_constraints", "followers", "follower_constraints",
		"learners", "learner_constraints", "survival_preferences"} {
		switch v := x[o].(type) {
		case string:
			if v != "" {
				create += " " + strings.ToUpper(o) + "=" + quoteText(v)
			}
		case float64:
			if v > 0 {
				create += fmt.Sprintf(" %s=%.0f", strings.ToUpper(o), v)
			}
		}
	}
	return string(ref.Name), create + ";\n", nil
}

// Policies are the names of the placement policies of the table and its partitions.
func (t *TableInfo) Policies() (out []string) {
	if t.Policy != nil {
		out = append(out, string(t.Policy.Name))
	}
	if t.Partition != nil && t.Partition.Enable {
		for _, d := range t.Partition.Definitions {
			if d.Policy != nil {
				out = append(out, string(d.Policy.Name))
			}
		}
	}
	return out
}

// isSpecial tells whether only new releases know the index, or only clusters with TiFlash.
func (x *Index) isSpecial() bool {
	return x.Vector != nil || x.FullText != nil || x.Inverted != nil || x.Condition != ""
}

// specialIndex returns the statement that adds an index of the kind full-text, inverted or partial;
// "" for others. Vector indexes are left to TableInfo.Later.
func (t *TableInfo) specialIndex(alter string, x *Index) string {
	column := Quote(string(t.Columns[x.Columns[0].Offset].Name))
	switch {
	case x.FullText != nil:
		return alter + " ADD FULLTEXT INDEX " + Quote(string(x.Name)) + " (" + column + ");\n"
	case x.Inverted != nil:
		return alter + " ADD COLUMNAR INDEX " + Quote(string(x.Name)) + " (" + column +
			") USING INVERTED;\n"
	case x.Condition != "":
		return alter + " ADD " + t.indexClause(x) + " WHERE " + x.Condition + ";\n"
	}
	return ""
}

// Comment returns text as an SQL comment of one line. It replaces unprintable characters, so that a
// newline in a name cannot end the comment.
func Comment(text string) string {
	return "-- " + strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, text) + "\n"
}

// Later returns the statements to run after the rows are loaded. Not every cluster can run them:
// they need stores with the labels of a placement policy, TiFlash, or a new release.
func (t *TableInfo) Later() string {
	var b strings.Builder
	alter := "ALTER TABLE " + Quote(string(t.Name))
	if t.Policy != nil {
		fmt.Fprintf(&b, "%s PLACEMENT POLICY=%s;\n", alter, Quote(string(t.Policy.Name)))
	}
	if t.Partition != nil && t.Partition.Enable {
		for _, d := range t.Partition.Definitions {
			if d.Policy != nil {
				fmt.Fprintf(&b, "%s PARTITION %s PLACEMENT POLICY=%s;\n", alter,
					Quote(string(d.Name)), Quote(string(d.Policy.Name)))
			}
		}
	}
	if t.TiFlash != nil && t.TiFlash.Count > 0 {
		fmt.Fprintf(&b, "%s SET TIFLASH REPLICA %d;\n", alter, t.TiFlash.Count)
	}
	if t.Cached > 0 {
		b.WriteString(alter + " CACHE;\n")
	}
	if t.TTL != nil && t.TTL.Enable {
		b.WriteString("-- From here on, TiDB deletes the rows that have expired.\n" + alter +
			" TTL_ENABLE='ON';\n")
	}
	for _, f := range t.ForeignKeys {
		if !f.Enforced() && (f.State == Public || f.State == stateNone) {
			b.WriteString(Comment("TiDB before v6.6 noted this foreign key, and never enforced it:") +
				Comment(alter+" ADD "+f.clause()+";"))
		}
	}
	for _, x := range t.Indexes {
		if x.State != Public || len(x.Columns) == 0 {
			continue
		}
		b.WriteString(t.specialIndex(alter, x))
		if x.Vector != nil {
			fmt.Fprintf(&b, "%s ADD VECTOR INDEX %s ((VEC_%s_DISTANCE(%s))) USING HNSW;\n", alter,
				Quote(string(x.Name)), x.Vector.Metric,
				Quote(string(t.Columns[x.Columns[0].Offset].Name)))
		}
	}
	return b.String()
}
