package placement

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// The ATTRIBUTES of a table are a label rule in PD, with the id schema/DB/TABLE[/PARTITION]. The
// schema does not have them, so this file follows the statements in the history of DDL jobs.
// Source: pingcap/tidb v8.5 pkg/ddl/label.

const (
	labelPrefix         = "schema/"
	tableLabelIndex     = 2
	partitionLabelIndex = 3
)

// replayAttributes returns the last list of attributes of each table and partition, by its id. A
// list follows its id: EXCHANGE PARTITION swaps two ids, and TiDB then swaps their rules. unclear
// has the ids of the tables for which the history cannot tell all lists.
func (c *comparison) replayAttributes() (lists map[int64]string, unclear map[int64]bool) {
	lists, unclear = map[int64]string{}, map[int64]bool{}
	for _, job := range c.History {
		if a := job.Attributes; a != nil {
			lists[cmp.Or(a.PartitionID, job.TableID)] = a.List
			// If a partition with attributes is gone, it may have been dropped, or truncated. Only
			// in the second case has another partition inherited them.
			if a.Unknown || a.PartitionID != 0 && c.isDropped(a.PartitionID) {
				unclear[job.TableID] = true
			}
		}
		if job.NewTableID != 0 {
			lists[job.NewTableID] = lists[job.TableID]
			unclear[job.NewTableID] = unclear[job.TableID]
		}
	}
	return lists, unclear
}

// wantedLabels returns the label rules of the schema by their ids. unknown has the ids of the rules
// that the history cannot tell.
func (c *comparison) wantedLabels() (wanted map[string]pdstate.LabelRule, unknown map[string]bool) {
	lists, unclear := c.replayAttributes()
	wanted, unknown = map[string]pdstate.LabelRule{}, map[string]bool{}
	for _, t := range c.Tables {
		for _, o := range t.withPartitions() {
			if unclear[t.ID] || unclear[o.ID] {
				unknown[c.labelRule(&t, o, "").ID] = true
			} else if strings.Contains(lists[o.ID], "=") {
				r := c.labelRule(&t, o, lists[o.ID])
				wanted[r.ID] = r
			}
		}
	}
	return wanted, unknown
}

// labelRule returns the rule for a list of attributes on o, which is t or one of its partitions.
func (c *comparison) labelRule(t *Table, o Object, list string) pdstate.LabelRule {
	db, table := strings.ToLower(c.Databases[t.Database]), strings.ToLower(t.Name)
	r := pdstate.LabelRule{ID: labelPrefix + db + "/" + table, Index: tableLabelIndex,
		RuleType: "key-range"}
	add := func(key, value string) {
		if label := (pdstate.Label{Key: key, Value: value}); !slices.Contains(r.Labels, label) {
			r.Labels = append(r.Labels, label)
		}
	}
	for attribute := range strings.SplitSeq(list, ",") {
		if key, value, ok := strings.Cut(attribute, "="); ok {
			add(strings.TrimSpace(key), strings.TrimSpace(value))
		}
	}
	add("db", db)
	add("table", table)
	covered := []Object{o}
	if o.ID == t.ID {
		covered = t.withPartitions()
	} else {
		r.ID, r.Index = r.ID+"/"+strings.ToLower(o.Name), partitionLabelIndex
		add("partition", strings.ToLower(o.Name))
	}
	slices.SortFunc(covered, func(a, b Object) int { return cmp.Compare(a.ID, b.ID) })
	for _, x := range covered {
		r.Ranges = append(r.Ranges,
			pdstate.HexRange{Start: tableKey(x.ID, ""), End: tableKey(x.ID+1, "")})
	}
	return r
}

// isOfTiDB tells whether a label rule has the form that TiDB gives it.
func isOfTiDB(r pdstate.LabelRule) bool {
	return strings.HasPrefix(r.ID, labelPrefix) && len(r.Ranges) > 0 &&
		tableOf(r.Ranges[0].Start) != 0 &&
		slices.ContainsFunc(r.Labels, func(l pdstate.Label) bool { return l.Key == "table" })
}

// isLeftover tells whether the rule of a table differs only because TiDB does not renew its ranges
// after two statements. It then lacks the id that EXCHANGE PARTITION has brought in, or the new id
// that PARTITION BY has given the table.
func (c *comparison) isLeftover(want, have pdstate.LabelRule) bool {
	isNewer := func(keys pdstate.HexRange) bool { return tableOf(keys.Start) > c.LastID }
	if !slices.Equal(want.Labels, have.Labels) || slices.ContainsFunc(have.Ranges, isNewer) {
		return false
	}
	missing := slices.DeleteFunc(slices.Clone(want.Ranges),
		func(keys pdstate.HexRange) bool { return slices.Contains(have.Ranges, keys) })
	for _, keys := range missing {
		id := tableOf(keys.Start)
		isTable := slices.ContainsFunc(c.Tables, func(t Table) bool { return t.ID == id })
		if !isTable && !slices.Contains(c.Exchanged, id) {
			return false
		}
	}
	return 0 < len(missing) && len(missing) < len(want.Ranges)
}

// labelPatch is the body of a request that changes label rules.
type labelPatch struct {
	Sets    []pdstate.LabelRule `json:"sets,omitempty"`
	Deletes []string            `json:"deletes,omitempty"`
}

func (c *comparison) compareAttributes() {
	wanted, unknown := c.wantedLabels()
	var do, undo labelPatch
	note := func(id string, change Change) {
		name := strings.Replace(strings.TrimPrefix(id, labelPrefix), "/", ".", 1)
		name = strings.Replace(name, "/", " partition ", 1)
		c.ByAPI = append(c.ByAPI, Difference{Topic: Attributes, Name: name, Change: change})
	}
	for _, have := range c.pd.LabelRules {
		want, isWanted := wanted[have.ID]
		delete(wanted, have.ID)
		ranges := slices.DeleteFunc(slices.Clone(have.Ranges),
			func(keys pdstate.HexRange) bool { return c.isDropped(tableOf(keys.Start)) })
		switch {
		case !isOfTiDB(have), unknown[have.ID], !isWanted && len(ranges) == 0:
		case !isWanted:
			do.Deletes, undo.Sets = append(do.Deletes, have.ID), append(undo.Sets, have)
			note(have.ID, OnlyInPD)
		case !slices.Equal(want.Labels, have.Labels) || !slices.Equal(want.Ranges, ranges):
			do.Sets, undo.Sets = append(do.Sets, want), append(undo.Sets, have)
			note(have.ID, OtherInPD)
			c.ByAPI[len(c.ByAPI)-1].Leftover = c.isLeftover(want, have)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(wanted)) {
		do.Sets, undo.Deletes = append(do.Sets, wanted[id]), append(undo.Deletes, id)
		note(id, NotInPD)
	}
	if len(do.Sets)+len(do.Deletes) > 0 {
		const path = "config/region-label/rules"
		c.send(request("PATCH", path, do), request("PATCH", path, undo))
	}
}
