package tidb

import (
	"encoding/json"
	"flag"
	"os"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write testdata/create.sql anew")

// The statements for tables of a TiDB v8.5.6, beside those with which they were made, and for
// tables of older and newer ones.
func TestCreateTable(t *testing.T) {
	var b strings.Builder
	for _, line := range append(lines(t, "tableinfo-v8.5.6.jsonl"),
		lines(t, "tableinfo-various.jsonl")...) {
		var x struct {
			SQL   string
			Table json.RawMessage
		}
		if err := json.Unmarshal([]byte(line), &x); err != nil {
			t.Fatal(err)
		}
		if x.Table == nil {
			x.SQL, x.Table = "as TiDB stored it", json.RawMessage(line)
		}
		info, err := ParseTableInfo(x.Table)
		if err != nil {
			t.Fatal(err)
		}
		b.WriteString("-- " + x.SQL + "\n" + info.CreateTable(30001) + info.Later())
		if info.View != nil {
			b.WriteString(info.CreateView() + info.CreateSequence(new(int64(7))))
		}
	}
	const golden = "testdata/create.sql"
	if *update {
		if err := os.WriteFile(golden, []byte(b.String()), 0o666); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil || string(want) != b.String() {
		t.Errorf("%v; the statements are\n%s", err, b.String())
	}
}

// The statements that need TiFlash or stores with labels.
func TestLater(t *testing.T) {
	info, err := ParseTableInfo([]byte(`{"name":"t","tiflash_replica":{"Count":2},
		"cols":[{"name":"v","type":{"Tp":225}}],"index_info":[{"idx_name":"i","state":5,
		"idx_cols":[{"offset":0}],"vector_index":{"dimension":3,"distance_metric":"COSINE"}}],
		"partition":{"enable":true,"definitions":[
		{"name":"p0"},{"name":"p1","policy_ref_info":{"id":1,"name":{"O":"East","L":"east"}}}]}}`))
	if err != nil {
		t.Fatal(err)
	}
	const want = "ALTER TABLE `t` PARTITION `p1` PLACEMENT POLICY=`East`;\n" +
		"ALTER TABLE `t` SET TIFLASH REPLICA 2;\n" +
		"ALTER TABLE `t` ADD VECTOR INDEX `i` ((VEC_COSINE_DISTANCE(`v`))) USING HNSW;\n"
	if got := info.Later(); got != want || len(info.Policies()) != 1 {
		t.Errorf("%q, %q", got, info.Policies())
	}
	for _, version := range []string{"\x00", ""} {
		name, create, err := ParsePolicy([]byte(version + `{"id":1,"name":{"O":"East","L":"east"},
			"state":5,"primary_region":"e","regions":"e,it's","voters":3,"learners":0}`))
		const want = "CREATE PLACEMENT POLICY IF NOT EXISTS `East` " +
			"PRIMARY_REGION='e' REGIONS='e,it\\'s' VOTERS=3;\n"
		if err != nil || name != "East" || create != want {
			t.Errorf("%s %s, %v", name, create, err)
		}
	}
}

// New rows do not get the numbers of old ones, and the table is split as before.
func TestAutoRandom(t *testing.T) {
	info := &TableInfo{Name: "t", PKIsHandle: true, AutoRandomBits: 5, PreSplitRegions: 2,
		Columns: []*Column{{ID: 1, Name: "id", State: Public,
			Type: FieldType{Tp: typeLonglong, Flag: flagPrimary | flagNotNull}}}}
	s := info.CreateTable(30001)
	for _, want := range []string{" /*T![auto_rand_base] AUTO_RANDOM_BASE=30001 */",
		" /*T! PRE_SPLIT_REGIONS=2 */"} {
		if !strings.Contains(s, want) {
			t.Errorf("no %s in %s", want, s)
		}
	}
	parses(t, s)
}

// Servers compare a FLOAT as a double: 11.99 would find no row.
func TestFloatKey(t *testing.T) {
	info := &TableInfo{}
	columns := []*Column{{Name: "k", Type: FieldType{Tp: typeFloat, Flag: flagPrimary}}}
	got := info.Where(columns, []Value{{Number, []byte("11.99")}}, nil)
	if want := "`k`<=>1.1989999771118164e+01"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

// A null in a list is an error of the definition, and no panic later.
func TestNullInDefinition(t *testing.T) {
	for _, list := range []string{"cols", "index_info", "constraint_info", "fk_info"} {
		if _, err := ParseTableInfo([]byte(`{"id":7,"` + list + `":[null]}`)); err == nil {
			t.Errorf("%s: no error", list)
		}
	}
}
