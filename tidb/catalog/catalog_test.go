package catalog

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

func rowKey(table int64) []byte {
	lower, _ := tidb.RowRange(table)
	return binary.BigEndian.AppendUint64(lower, 1<<63|1)
}

func indexKey(table, index int64) []byte {
	lower, _ := tidb.IndexRange(table, index)
	return append(lower, 1)
}

func hashKey(hash, field string) []byte {
	key := binary.BigEndian.AppendUint64(mvcc.EncodeBytes([]byte("m"), []byte(hash)), 'h')
	return mvcc.EncodeBytes(key, []byte(field))
}

// jobRow returns a row of mysql.tidb_ddl_job with only the column job_meta, in row format 2.
func jobRow(meta string) []byte {
	return append(binary.LittleEndian.AppendUint16([]byte{128, 0, 1, 0, 0, 0, 5},
		uint16(len(meta))), meta...)
}

// liveTables returns the ids from 100 to 120 whose rows live.
func liveTables(m Mentions) (ids []int64) {
	for id := range int64(21) {
		if m.Until(rowKey(100+id)) == mvcc.MaxTS {
			ids = append(ids, 100+id)
		}
	}
	return ids
}

// Each case is the table 100 in the middle of a job, with the fields of pkg/meta/model/table.go.
func TestEachIDOfADefinitionLives(t *testing.T) {
	const p101, p102 = `[{"id":101,"name":{"O":"a"}}]`, `[{"id":102,"name":{"O":"b"}}]`
	partitioned := func(more string) string {
		return `"state":5,"partition":{"enable":true,"num":110,"definitions":` + p101 + more + `}`
	}
	for job, c := range map[string]struct {
		fields string
		want   []int64
	}{
		"none":                 {`"state":5,"partition":null,"max_col_id":105`, []int64{100}},
		"DROP TABLE":           {`"state":1`, []int64{100}},
		"none, with a policy":  {partitioned(`,"policy_ref_info":{"id":107}`), []int64{100, 101}},
		"ADD PARTITION":        {partitioned(`,"adding_definitions":` + p102), []int64{100, 101, 102}},
		"DROP PARTITION":       {partitioned(`,"dropping_definitions":` + p102), []int64{100, 101, 102}},
		"ADD PARTITION, state": {partitioned(`,"states":[{"id":102,"state":2}]`), []int64{100, 101, 102}},
		"TRUNCATE PARTITION": {partitioned(`,"new_partition_ids":[103,104],` +
			`"original_partition_ids_order":[102]`), []int64{100, 101, 102, 103, 104}},
		"REORGANIZE PARTITION": {partitioned(`,"ddl_state":3,"dropping_definitions":` + p101 +
			`,"adding_definitions":` + p102), []int64{100, 101, 102}},
		"PARTITION BY, REMOVE PARTITIONING": {partitioned(`,"new_table_id":103,` +
			`"adding_definitions":` + p102), []int64{100, 101, 102, 103}},
		"of a newer TiDB": {partitioned(`,"shadow":{"parts":[{"id":111}],"next_ids":[112]}`),
			[]int64{100, 101, 111, 112}},
	} {
		table, m := Table{ID: 100, JSON: []byte(`{"id":100,"name":"t",` + c.fields + `}`)}, Mentions{}
		err := m.AddTable(table, mvcc.MaxTS)
		if err != nil || !slices.Equal(liveTables(m), c.want) {
			t.Errorf("%s: %v live, want %v: %v", job, liveTables(m), c.want, err)
		}
		if parts, err := table.Parts(); err != nil || len(parts) != len(c.want)-1 {
			t.Errorf("%s: the parts are %v: %v", job, parts, err)
		}
	}
}

func TestIndexesLiveUntilTheirLastDefinition(t *testing.T) {
	const temporary = 0x7fff000000000000
	m := Mentions{}
	for until, indexes := range map[mvcc.TS]string{
		10:         `{"id":1,"state":3},{"id":2,"state":5}`,
		mvcc.MaxTS: `{"id":1,"state":5},{"id":3,"state":3}`,
	} {
		if err := m.AddTable(Table{ID: 100, JSON: []byte(`{"index_info":[` + indexes +
			`],"partition":{"definitions":[{"id":101}]}}`)}, until); err != nil {
			t.Fatal(err)
		}
	}
	for index, want := range map[int64]mvcc.TS{1: mvcc.MaxTS, temporary | 1: 10, 2: 10,
		temporary | 2: 0, 3: mvcc.MaxTS, temporary | 3: mvcc.MaxTS, 4: 0} {
		for _, table := range []int64{100, 101} {
			if got := m.Until(indexKey(table, index)); got != want {
				t.Errorf("index %x of %d: until %d, want %d", index, table, got, want)
			}
		}
	}
	if m.Until(hashKey("DBs", "DB:1")) != mvcc.MaxTS {
		t.Error("a key outside of tables is garbage")
	}
}

// The arguments are those of pkg/meta/model/job_args.go, as a list and by name.
func TestEachIDOfAnOpenJobLives(t *testing.T) {
	queued := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(
		mvcc.EncodeBytes([]byte("m"), []byte("DDLJobList")), 'l'), 1<<63)
	for args, want := range map[string][]int64{
		`null`:                      {100},
		`[103,false,[104,105]]`:     {100, 103, 104, 105},
		`[{"id":106,"flen":111},7]`: {100, 106},
		`{"new_table_id":103,"new_partition_ids":[104],"new_base":110}`: {100, 103, 104},
		`{"recover_info":{"RecoverTableInfos":[{"TableInfo":{"id":107}}],"OldTableID":108}}`: {
			100, 107, 108},
		`null,"multi_schema_info":{"sub_jobs":[{"raw_args":[109],"row_count":110}]}`: {100, 109},
	} {
		meta := fmt.Sprintf(`{"id":115,"table_id":100,"row_count":116,"raw_args":%s}`, args)
		for key, value := range map[string][]byte{string(rowKey(jobTableID)): jobRow(meta),
			string(queued): []byte(meta)} {
			m := Mentions{}
			err := m.AddJob([]byte(key), value)
			if err != nil || !slices.Equal(liveTables(m), want) ||
				m.Until(indexKey(100, 5)) != mvcc.MaxTS {
				t.Errorf("%s: %v live, want %v: %v", args, liveTables(m), want, err)
			}
			if !slices.ContainsFunc(JobRanges(), func(r [2][]byte) bool {
				return string(r[0]) <= key && key < string(r[1])
			}) {
				t.Errorf("JobRanges lacks %q", key)
			}
		}
	}
}

func TestAdd(t *testing.T) {
	var got []string
	c := Catalog{OnCounter: func(k Key, n int64) { got = append(got, fmt.Sprint(k, n)) },
		OnTable: func(t Table) error {
			o, err := t.Outline()
			got = append(got, fmt.Sprint(t.DBID, t.ID, o))
			return err
		}}
	lastID, _ := tidb.GlobalIDRange()
	for _, x := range []struct {
		key     []byte
		value   string
		decodes bool
	}{
		{hashKey("DBs", "DB:1"), `{"id":1,"db_name":{"O":"shop"}}`, true},
		{hashKey("DBs", "DB:2"), `{`, false},
		{hashKey("DB:1", "Table:5"), `{"id":5,"name":{"O":"v"},"view":{"view_select":""}}`, true},
		{hashKey("DB:1", "Table:6"), `{"id":6,"name":"t","view":null,"sequence":null}`, true},
		{hashKey("DB:1", "TID:6"), "30000", true},
		{hashKey("DB:1", "TID:7"), "x", false},
		{hashKey("Policies", "Policy:1"), "x", true},
		{lastID, "9", true},
	} {
		if err := c.Add(ParseKey(x.key), []byte(x.value)); (err == nil) != x.decodes {
			t.Errorf("%q: %v", x.key, err)
		}
	}
	want := "[1 5 {v false [] [] false} 1 6 {t true [] [] false} {3 1 6 TID} 30000] map[1:shop] 9"
	if all := fmt.Sprint(got, c.DatabaseNames(), c.LastID); all != want {
		t.Errorf("got  %s\nwant %s", all, want)
	}
}

// No definition and no job makes the decoders fail by a panic, or lose the table's own id.
func FuzzMentions(f *testing.F) {
	f.Add(`{"partition":{"definitions":[{"id":101}]},"index_info":[{"id":1}],"raw_args":[[1]]}`)
	f.Fuzz(func(t *testing.T, text string) {
		m := Mentions{}
		_ = m.AddTable(Table{ID: 100, JSON: []byte(text)}, 7)
		_ = m.AddJob(rowKey(jobTableID), []byte(text))
		_ = m.AddJob(rowKey(jobTableID), jobRow(text))
		if m.Until(rowKey(100)) < 7 {
			t.Error("the table is garbage")
		}
	})
}
