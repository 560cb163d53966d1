package rowjudge

import (
	"fmt"
	"slices"
	"strings"
)

// schema has the definitions of a database. Tables and columns have a tag, which is their first
// name, and an id that changes when TiDB's would. DDL changes a clone.
type schema struct {
	tables []*table
	lastID int64
}

type table struct {
	tag, name string
	id        int64
	key       keyForm
	// The tags of the columns say what they are for:
	//
	//	uid  identifies the row for the judge, and never changes
	//	id   the key, if the table has one
	//	u    a position, often unique
	//	n    an amount
	//	at   a TIMESTAMP
	//	upd  has ON UPDATE CURRENT_TIMESTAMP
	//	p    refers to the id of the parent
	//	g    is generated
	//	c…   have any type, and DDL changes them
	columns      []column
	lastColumnID int64
	indexes      []index
	// parent is the tag of the table to which p refers, with these actions; "": none.
	parent, actions string
	partitionBy     string
	partitions      []partition
}

type keyForm struct {
	idType, clause string
	// literal makes an id from a number.
	literal string
}

type column struct {
	tag, name string
	id        int64
	Type
	options string
}

func (c column) isPayload() bool { return c.tag[0] == 'c' }
func (c column) isVirtual() bool { return strings.HasSuffix(c.options, "VIRTUAL") }

func (c column) sql() string { return strings.TrimSpace(c.name + " " + c.Name + " " + c.options) }

type index struct {
	name               string
	id                 int64
	isUnique, isGlobal bool
	parts              []part
}

// part is a column of an index. Its form, such as %s(2) or (MD5(%s)), takes the column's name.
type part struct{ tag, form string }

type partition struct {
	name  string
	id    int64
	below int // in a RANGE
}

func (s *schema) newID() int64 {
	s.lastID++
	return s.lastID
}

func (s *schema) clone() *schema {
	out := &schema{lastID: s.lastID}
	for _, t := range s.tables {
		out.tables = append(out.tables, t.clone())
	}
	return out
}

func (t *table) clone() *table {
	out := *t
	out.columns, out.indexes = slices.Clone(t.columns), slices.Clone(t.indexes)
	out.partitions = slices.Clone(t.partitions)
	return &out
}

func (s *schema) find(fits func(*table) bool) *table {
	if i := slices.IndexFunc(s.tables, fits); i >= 0 {
		return s.tables[i]
	}
	return nil
}

func (s *schema) tagged(tag string) *table {
	return s.find(func(t *table) bool { return t.tag == tag })
}

func (s *schema) named(name string) *table {
	return s.find(func(t *table) bool { return t.name == name })
}

func (s *schema) tags() (tags []string) {
	for _, t := range s.tables {
		tags = append(tags, t.tag)
	}
	return tags
}

func (t *table) add(tag string, of Type, options string) {
	t.lastColumnID++
	t.columns = append(t.columns, column{tag, tag, t.lastColumnID, of, options})
}

// column returns nil if no column has the tag.
func (t *table) column(tag string) *column {
	if i := slices.IndexFunc(t.columns, func(c column) bool { return c.tag == tag }); i >= 0 {
		return &t.columns[i]
	}
	return nil
}

func (t *table) columnTags(fits func(column) bool) (tags []string) {
	for _, c := range t.columns {
		if fits(c) {
			tags = append(tags, c.tag)
		}
	}
	return tags
}

func (t *table) isKeyless() bool   { return t.key.clause == "" }
func (t *table) isClustered() bool { return strings.Contains(t.key.clause, " CLUSTERED") }
func (t *table) hasRanges() bool   { return strings.HasPrefix(t.partitionBy, "RANGE") }

// addIndex adds an index, unless one of its columns is missing.
func (t *table) addIndex(x index) bool {
	if slices.ContainsFunc(x.parts, func(p part) bool { return t.column(p.tag) == nil }) {
		return false
	}
	x.isGlobal = x.isGlobal && x.isUnique && t.partitions != nil
	if x.isUnique && !x.isGlobal && t.partitions != nil { // it must have the partition's column
		tag := "id"
		if strings.Contains(t.partitionBy, "(at)") {
			tag = "at"
		}
		if p := (part{tag, "%s"}); !slices.Contains(x.parts, p) {
			x.parts = append(slices.Clip(x.parts), p)
		}
	}
	t.indexes = append(t.indexes, x)
	return true
}

func (t *table) indexSQL(x index) string {
	var parts []string
	for _, p := range x.parts {
		parts = append(parts, fmt.Sprintf(p.form, t.column(p.tag).name))
	}
	text := fmt.Sprintf("KEY %s (%s)", x.name, strings.Join(parts, ", "))
	if x.isUnique {
		text = "UNIQUE " + text
	}
	if x.isGlobal {
		text += " GLOBAL"
	}
	return text
}

// forTwin makes the secondary unique indexes of a statement plain ones. The program may commit
// several transactions at once, so that a value need not be unique between them.
var forTwin = strings.NewReplacer("UNIQUE KEY", "KEY", ") GLOBAL", ")")

func (p partition) sql() string {
	return fmt.Sprintf("PARTITION %s VALUES LESS THAN (%d)", p.name, p.below)
}

func (s *schema) createSQL(t *table) string {
	var parts, ranges []string
	for _, c := range t.columns {
		parts = append(parts, c.sql())
	}
	if !t.isKeyless() {
		parts = append(parts, t.key.clause)
	}
	for _, x := range t.indexes {
		parts = append(parts, t.indexSQL(x))
	}
	if parent := s.tagged(t.parent); parent != nil {
		parts = append(parts, "KEY p (p)",
			strings.TrimSpace("FOREIGN KEY (p) REFERENCES "+parent.name+" (id) "+t.actions))
	}
	text := fmt.Sprintf("CREATE TABLE %s (%s)", t.name, strings.Join(parts, ", "))
	switch {
	case t.partitions == nil:
		return text
	case !t.hasRanges():
		return fmt.Sprint(text, " PARTITION BY ", t.partitionBy, " PARTITIONS ", len(t.partitions))
	}
	for _, p := range t.partitions {
		ranges = append(ranges, p.sql())
	}
	return fmt.Sprintf("%s PARTITION BY %s (%s)", text, t.partitionBy, strings.Join(ranges, ", "))
}
