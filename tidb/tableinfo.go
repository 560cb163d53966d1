package tidb

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// TableInfo is the schema of a table, a view or a sequence, as TiDB stores it. It has the fields
// that matter for reading rows and for CREATE TABLE.
//
// Source: pingcap/tidb v8.5 pkg/meta/model/{table,column,index}.go.
type TableInfo struct {
	ID              int64         `json:"id"`
	Name            name          `json:"name"`
	Charset         string        `json:"charset"`
	Collate         string        `json:"collate"`
	Comment         string        `json:"comment"`
	State           int           `json:"state"`
	Columns         []*Column     `json:"cols"`
	Indexes         []*Index      `json:"index_info"`
	PKIsHandle      bool          `json:"pk_is_handle"`     // the key is one integer column
	IsCommonHandle  bool          `json:"is_common_handle"` // the key has the primary key's columns
	Partition       *Partitioning `json:"partition"`
	View            *View         `json:"view"`
	Sequence        *Sequence     `json:"sequence"`
	Temporary       int           `json:"temp_table_type"`
	Version         int           `json:"version"` // below 2, utf8 means utf8mb4
	Cached          int           `json:"cache_table_status"`
	AutoIDCache     int64         `json:"auto_id_cache"`
	AutoRandomBits  uint64        `json:"auto_random_bits"`
	AutoRandomRange uint64        `json:"auto_random_range_bits"`
	ShardRowIDBits  uint64
	PreSplitRegions uint64                  `json:"pre_split_regions"`
	Checks          []*Check                `json:"constraint_info"`
	ForeignKeys     []*ForeignKey           `json:"fk_info"`
	TTL             *TTL                    `json:"ttl_info"`
	Policy          *PolicyRef              `json:"policy_ref_info"`
	TiFlash         *struct{ Count uint64 } `json:"tiflash_replica"`
	MaxIndexID      int64                   `json:"max_idx_id"` // the last id that an index has got

	// MaxShardRowIDBits is the highest ShardRowIDBits that the table has had.
	MaxShardRowIDBits uint64 `json:"max_shard_row_id_bits"`
	// FirstDBID is the database in which a moved table was created; 0: its present one.
	FirstDBID int64 `json:"old_schema_id"`
}

// Public is the State of a table, a column or an index that clients can use. While a DDL job adds
// or drops such an element, the element has another state.
const Public = 5

// stateNone is the state of a dropped element, and of one whose JSON has no state.
const stateNone = 0

// Column is one column of a table. Default applies to new rows. OriginDefault is the value for rows
// that were written before the column was added.
type Column struct {
	ID               int64     `json:"id"`
	Name             name      `json:"name"`
	State            int       `json:"state"`
	Type             FieldType `json:"type"`
	Comment          string    `json:"comment"`
	Hidden           bool      `json:"hidden"`
	Default          any       `json:"default"`
	DefaultBit       []byte    `json:"default_bit"`
	DefaultIsExpr    bool      `json:"default_is_expr"`
	OriginDefault    any       `json:"origin_default"`
	OriginDefaultBit []byte    `json:"origin_default_bit"`
	Generated        string    `json:"generated_expr_string"`
	Stored           bool      `json:"generated_stored"`
	Version          int       `json:"version"` // 0: OriginDefault of a TIMESTAMP is not in UTC
}

// FieldType is the type of a column.
type FieldType struct {
	Tp      byte
	Flag    uint64
	Flen    int64
	Decimal int64
	Charset string
	Collate string
	Elems   []string
	Array   bool
}

// The types of columns.
const (
	typeTiny       = 1
	typeShort      = 2
	typeLong       = 3
	typeFloat      = 4
	typeDouble     = 5
	typeTimestamp  = 7
	typeLonglong   = 8
	typeInt24      = 9
	typeDate       = 10
	typeTime       = 11
	typeDatetime   = 12
	typeYear       = 13
	typeVarchar    = 15
	typeBit        = 16
	typeVector     = 225
	typeJSON       = 245
	typeDecimal    = 246
	typeEnum       = 247
	typeSet        = 248
	typeTinyBlob   = 249
	typeMediumBlob = 250
	typeLongBlob   = 251
	typeBlob       = 252
	typeVarString  = 253
	typeString     = 254
)

// The flags of columns.
const (
	flagNotNull       = 1
	flagPrimary       = 2
	flagUnsigned      = 32
	flagZerofill      = 64
	flagAutoIncrement = 512
	flagNoDefault     = 4096
	flagOnUpdateNow   = 8192
)

func (t *FieldType) has(flag uint64) bool { return t.Flag&flag != 0 }

// isText tells whether the values are strings in a character set.
func (t *FieldType) isText() bool { return t.isString() && t.Charset != "binary" }

func (t *FieldType) hasMembers() bool { return t.Tp == typeEnum || t.Tp == typeSet }

func (t *FieldType) hasDate() bool {
	return t.Tp == typeDate || t.Tp == typeDatetime || t.Tp == typeTimestamp
}

func (t *FieldType) isString() bool {
	switch t.Tp {
	case typeVarchar, typeVarString, typeString, typeTinyBlob, typeBlob, typeMediumBlob,
		typeLongBlob:
		return true
	}
	return false
}

// Index is one index of a table.
type Index struct {
	ID      int64 `json:"id"`
	Name    name  `json:"idx_name"`
	Columns []struct {
		Name   name  `json:"name"`
		Offset int   `json:"offset"`
		Length int64 `json:"length"` // of a prefix; -1: the entire column
	} `json:"idx_cols"`
	State     int    `json:"state"`
	Unique    bool   `json:"is_unique"`
	Primary   bool   `json:"is_primary"`
	Invisible bool   `json:"is_invisible"`
	Global    bool   `json:"is_global"`
	Comment   string `json:"comment"`
	Vector    *struct {
		Metric string `json:"distance_metric"` // COSINE or L2
	} `json:"vector_index"`
	FullText *struct {
		Parser string `json:"parser_type"`
	} `json:"full_text_index"`
	Inverted  *struct{} `json:"inverted_index"`
	Condition string    `json:"condition_expr_string"` // of a partial index
}

// Partitioning has the partitions of a table, each with rows under an id of its own.
type Partitioning struct {
	Type    int    `json:"type"`
	Expr    string `json:"expr"`
	Columns []name `json:"columns"`
	// ByPrimaryKey is true for PARTITION BY KEY (), where TiDB has filled in Columns.
	ByPrimaryKey bool `json:"is_empty_columns"`
	// If false, TiDB ignored the partitions and keeps all rows under the id of the table.
	Enable      bool         `json:"enable"`
	Num         uint64       `json:"num"`
	Definitions []Definition `json:"definitions"`
	// Adding and Dropping are partitions that a running DDL job adds and drops.
	Adding   []Definition `json:"adding_definitions"`
	Dropping []Definition `json:"dropping_definitions"`
}

// Definition is one partition.
type Definition struct {
	ID       int64      `json:"id"`
	Name     name       `json:"name"`
	LessThan []string   `json:"less_than"`
	InValues [][]string `json:"in_values"`
	Comment  string     `json:"comment"`
	Policy   *PolicyRef `json:"policy_ref_info"`
}

// View is the definition of a view.
type View struct {
	Algorithm int                                  `json:"view_algorithm"`
	Definer   *struct{ Username, Hostname string } `json:"view_definer"`
	Security  int                                  `json:"view_security"`
	Select    string                               `json:"view_select"`
}

// UnmarshalJSON decodes a view. TiDB can store two names for the definer: the client that has
// connected, such as bob@10.0.0.7, and the account that has matched, such as bob@%. Definer gets
// the account (AuthUsername and AuthHostname) if the JSON has one.
func (v *View) UnmarshalJSON(b []byte) error {
	type stored View // has no methods, so json.Unmarshal does not call this one again
	var account struct {
		Definer struct{ AuthUsername, AuthHostname string } `json:"view_definer"`
	}
	if err := json.Unmarshal(b, (*stored)(v)); err != nil {
		return err
	}
	if err := json.Unmarshal(b, &account); err != nil {
		return err
	}
	if a := account.Definer; a.AuthUsername != "" {
		v.Definer.Username, v.Definer.Hostname = a.AuthUsername, a.AuthHostname
	}
	return nil
}

// Sequence is the definition of a sequence.
type Sequence struct {
	Start     int64  `json:"sequence_start"`
	Cache     bool   `json:"sequence_cache"`
	Cycle     bool   `json:"sequence_cycle"`
	Min       int64  `json:"sequence_min_value"`
	Max       int64  `json:"sequence_max_value"`
	Increment int64  `json:"sequence_increment"`
	CacheSize int64  `json:"sequence_cache_value"`
	Comment   string `json:"sequence_comment"`
	// Cycled is true if the sequence has passed its end. Its steps then count from Min or Max, and
	// not from Start. TiDB keeps this in the counter SequenceCycle.
	Cycled bool `json:"-"`
}

// Check is a CHECK constraint.
type Check struct {
	Name     name   `json:"constraint_name"`
	Expr     string `json:"expr_string"`
	Enforced bool   `json:"enforced"`
	State    int    `json:"state"`
}

// ForeignKey is a reference to another table.
type ForeignKey struct {
	Name       name   `json:"fk_name"`
	RefSchema  name   `json:"ref_schema"`
	RefTable   name   `json:"ref_table"`
	RefColumns []name `json:"ref_cols"`
	Columns    []name `json:"cols"`
	OnDelete   int    `json:"on_delete"`
	OnUpdate   int    `json:"on_update"`
	State      int    `json:"state"`
	Version    int    `json:"version"` // 0: TiDB before v6.6 noted the key, and never enforces it
}

// TTL says when TiDB deletes old rows.
type TTL struct {
	Column      name   `json:"column"`
	Expr        string `json:"interval_expr"`
	Unit        int    `json:"interval_time_unit"`
	JobInterval string `json:"job_interval"`
	Enable      bool   `json:"enable"`
}

// maxWidth bounds paddedWidth. TiDB allows at most 255. The columns of a view can be wider, but
// have no values.
const maxWidth = 1<<16 - 1

// paddedWidth returns the bytes, bits or decimal places to which each value of the type is padded.
func (t *FieldType) paddedWidth() int64 {
	switch t.Tp {
	case typeString, typeBit:
		return t.Flen
	case typeDecimal, typeTime, typeDatetime, typeTimestamp:
		return t.Decimal
	}
	return 0
}

// ParseTableInfo reads the value of a TableKey.
func ParseTableInfo(value []byte) (*TableInfo, error) {
	t := &TableInfo{}
	if err := json.Unmarshal(value, t); err != nil {
		return nil, fmt.Errorf("TableInfo: %w", err)
	}
	for _, c := range t.Columns {
		if c == nil {
			return nil, fmt.Errorf("TableInfo: table %d has a column that is null", t.ID)
		}
		for _, n := range []*int64{&c.Type.Flen, &c.Type.Decimal} {
			if *n == 1<<32-1 { // old copies of schemas have -1, "not set", as an unsigned number
				*n = -1
			}
		}
		if width := c.Type.paddedWidth(); t.View == nil && (width < -1 || width > maxWidth) {
			return nil, fmt.Errorf("TableInfo: column %d of table %d has the width %d, but the "+
				"limit is %d", c.ID, t.ID, width, maxWidth)
		}
		c.Type.Charset = strings.ToLower(c.Type.Charset)
		if t.Version < 2 && c.Version < 2 {
			c.Type.Charset, c.Type.Collate = widenUTF8(c.Type.Charset, c.Type.Collate)
		}
	}
	if t.Version < 2 {
		t.Charset, t.Collate = widenUTF8(t.Charset, t.Collate)
	}
	for _, x := range t.Indexes {
		if x == nil {
			return nil, fmt.Errorf("TableInfo: table %d has an index that is null", t.ID)
		}
		for _, c := range x.Columns {
			if c.Offset < 0 || c.Offset >= len(t.Columns) {
				return nil, fmt.Errorf("TableInfo: index %s of table %d has a column that does not "+
					"exist", x.Name, t.ID)
			}
		}
	}
	if slices.Contains(t.Checks, nil) || slices.Contains(t.ForeignKeys, nil) {
		return nil, fmt.Errorf("TableInfo: table %d has a constraint that is null", t.ID)
	}
	return t, nil
}

// widenUTF8 turns the utf8 of old tables into utf8mb4: TiDB up to about 2.1 stored all characters
// in it.
//
// Source: pingcap/tidb v8.5 pkg/meta/model/table.go (ConvertOldVersionUTF8ToUTF8MB4IfNeed).
func widenUTF8(charset, collate string) (string, string) {
	if !strings.EqualFold(charset, "utf8") {
		return charset, collate
	}
	if rest, ok := strings.CutPrefix(strings.ToLower(collate), "utf8_"); ok {
		collate = "utf8mb4_" + rest
	}
	return "utf8mb4", collate
}

// Before returns a schema for reading rows that were written under old, an earlier schema of the
// same table. The result has the columns of t, with their names and order. Each column takes its
// id, its type and its OriginDefault from the matching column of old, if there is one.
//
// A match by id wins. Otherwise the name decides, because a column can get a new id when its type
// changes. For example, price was an INT with id 3, and is now a VARCHAR with id 7. In the result,
// price is an INT with id 3.
func (t *TableInfo) Before(old *TableInfo) *TableInfo {
	out := *t
	out.Columns = nil
	for _, c := range t.Columns {
		was := *c
		for _, o := range old.Columns {
			sameID := o.ID == c.ID
			firstWithName := o.Name == c.Name && was.ID == c.ID // a match by name changes was.ID
			matches := sameID || firstWithName
			if o.State == Public && matches {
				was.ID, was.Type, was.Version = o.ID, o.Type, o.Version
				was.OriginDefault, was.OriginDefaultBit = o.OriginDefault, o.OriginDefaultBit
				if sameID {
					break
				}
			}
		}
		out.Columns = append(out.Columns, &was)
	}
	return &out
}

// Rename gives the table another name.
func (t *TableInfo) Rename(to string) { t.Name = name(to) }

// RowIDs are the ids under which the rows are stored: those of the partitions, if there are any.
func (t *TableInfo) RowIDs() []int64 {
	if t.Partition == nil || !t.Partition.Enable {
		return []int64{t.ID}
	}
	var ids []int64
	for _, p := range t.Partition.Definitions {
		ids = append(ids, p.ID)
	}
	return ids
}

// Only removes from t each partition for whose id keep returns false, and tells whether any
// partition is left. For a table without partitions, it returns keep(t.ID).
func (t *TableInfo) Only(keep func(id int64) bool) bool {
	if t.Partition != nil && t.Partition.Enable {
		t.Partition.Definitions = slices.DeleteFunc(t.Partition.Definitions,
			func(d Definition) bool { return !keep(d.ID) })
		return len(t.Partition.Definitions) > 0
	}
	return keep(t.ID)
}

// HasRows tells whether rows of the table are stored in TiKV.
func (t *TableInfo) HasRows() bool {
	return t.View == nil && t.Sequence == nil && t.Temporary == 0
}

// Changing tells whether the table, a column, an index or a partition is not public.
func (t *TableInfo) Changing() bool {
	changesPartitions := t.Partition != nil && len(t.Partition.Adding)+len(t.Partition.Dropping) > 0
	return t.State != Public || changesPartitions ||
		slices.ContainsFunc(t.Columns, func(c *Column) bool { return c.State != Public }) ||
		slices.ContainsFunc(t.Indexes, func(x *Index) bool { return x.State != Public })
}

// Sparse tells whether a row may have no entry of an index in TiKV. That holds for a clustered
// primary key, a partial index, an index of an array, and an index that TiFlash keeps.
func (t *TableInfo) Sparse(x *Index) bool {
	for _, c := range x.Columns {
		if t.Columns[c.Offset].Type.Array {
			return true
		}
	}
	clustered := x.Primary && t.IsCommonHandle
	return clustered || x.Condition != "" || x.Vector != nil ||
		x.FullText != nil || x.Inverted != nil
}

// Primary returns the primary index; nil if there is none, or if the key is one integer column.
func (t *TableInfo) Primary() *Index {
	for _, x := range t.Indexes {
		if x.Primary && x.State == Public {
			return x
		}
	}
	return nil
}
