package tidb

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/pingcap/tidb/pkg/parser"
	_ "github.com/pingcap/tidb/pkg/parser/test_driver"
)

const (
	integer = `"type":{"Tp":3,"Flag":0,"Flen":11,"Charset":"binary","Collate":"binary"}`
	letter  = `"type":{"Tp":15,"Flag":0,"Flen":20,"Charset":"utf8mb4","Collate":"utf8mb4_bin"}`
	inKey   = `"type":{"Tp":8,"Flag":4099,"Flen":20}`
)

// TiDB's own grammar takes the statements for all tables, and they say what the schema says.
func TestTiDBParses(t *testing.T) {
	for _, c := range []struct {
		what, table string
		has         string // in CREATE TABLE
		not         string
		later       string // in the statements for later
	}{
		{"AUTO_RANDOM", `"is_common_handle":true,"auto_random_bits":5,"cols":[
			{"id":1,"name":"id","state":5,` + inKey + `},{"id":2,"name":"tenant","state":5,` + inKey + `}],
			"index_info":[{"idx_name":"PRIMARY","is_primary":true,"is_unique":true,"state":5,"idx_cols":[
			{"name":"id","offset":0,"length":-1},{"name":"tenant","offset":1,"length":-1}]}]`,
			"`id` bigint(20) NOT NULL /*T![auto_rand] AUTO_RANDOM(5) */",
			"`tenant` bigint(20) NOT NULL /*T", ""},
		{"being partitioned", `"cols":[{"id":1,"name":"a","state":5,` + integer + `}],"partition":{"type":0,
			"enable":true,"num":1,"definitions":[{"id":77,"name":"pFullTable"}]}`, "", "PARTITION", ""},
		{"names of hash partitions", `"cols":[{"id":1,"name":"a","state":5,` + integer + `}],"partition":{
			"type":2,"enable":true,"num":2,"expr":"` + "`a`" + `","definitions":[{"id":11,"name":"north",
			"comment":"n"},{"id":12,"name":"south"}]}`, "PARTITION `north` COMMENT 'n'", "", ""},
		{"sequence", `"cols":[{"id":1,"name":"a","state":5,"default":"nextval(` + "`d`.`s`" + `)",
			"default_is_expr":true,` + integer + `}]`, "DEFAULT nextval(`d`.`s`)", "", ""},
		{"TTL", `"cols":[{"id":1,"name":"x*/ y","state":5,"type":{"Tp":12,"Flen":19}}],"ttl_info":{
			"column":"x*/ y","interval_expr":"3","interval_time_unit":5,"enable":true,
			"job_interval":"1h"}`, "TTL_ENABLE='OFF'", "", "TTL_ENABLE='ON'"},
		{"noted foreign key", `"cols":[{"id":1,"name":"c","state":5,` + integer + `}],"fk_info":[{
			"fk_name":"f\nDROP TABLE x;","ref_table":"p","ref_cols":["id"],"cols":["c"],"on_delete":2,
			"state":5,"version":0}]`, "", "FOREIGN", "-- ALTER TABLE `t` ADD CONSTRAINT `f?DROP"},
		{"full text", `"cols":[{"id":1,"name":"a","state":5,` + letter + `}],"index_info":[{"idx_name":"x",
			"state":5,"idx_cols":[{"name":"a","offset":0,"length":-1}],
			"full_text_index":{"parser_type":"STANDARD_V1"}}]`, "", "KEY", "ADD FULLTEXT INDEX `x` (`a`)"},
		{"partial index", `"cols":[{"id":1,"name":"a","state":5,` + integer + `}],"index_info":[{
			"idx_name":"x","state":5,"is_unique":true,"idx_cols":[{"name":"a","offset":0,"length":-1}],
			"condition_expr_string":"` + "`a` > 0" + `"}]`, "", "UNIQUE", "UNIQUE KEY `x` (`a`) WHERE `a` > 0"},
		{"cached", `"cache_table_status":2,"cols":[{"id":1,"name":"a","state":5,` + integer + `}]`,
			"", "", "ALTER TABLE `t` CACHE;"},
	} {
		info, err := ParseTableInfo([]byte(`{"id":1,"name":"t","charset":"utf8mb4",
			"collate":"utf8mb4_bin","state":5,"version":5,` + c.table + `}`))
		if err != nil {
			t.Fatalf("%s: %v", c.what, err)
		}
		s, later := info.CreateTable(0), info.Later()
		if !strings.Contains(s, c.has) || c.not != "" && strings.Contains(s, c.not) ||
			!strings.Contains(later, c.later) {
			t.Errorf("%s:\n%s%s", c.what, s, later)
		}
		if c.what != "partial index" { // newer than this grammar
			s += later
		}
		parses(t, s)
	}
	for _, line := range lines(t, "tableinfo-v8.5.6.jsonl") {
		var x struct{ Table json.RawMessage }
		if err := json.Unmarshal([]byte(line), &x); err != nil {
			t.Fatal(err)
		}
		if info, err := ParseTableInfo(x.Table); err == nil && info.Name != "" {
			parses(t, info.CreateTable(30001))
		}
	}
	db, err := ParseDatabase([]byte(`{"db_name":"shop","charset":"utf8mb4","collate":"utf8mb4_bin"}`))
	if err != nil || !strings.Contains(db.Create(), "COLLATE utf8mb4_bin") {
		t.Errorf("%s, %v", db.Create(), err)
	}
	parses(t, db.Create())
}

func parses(t *testing.T, sql string) {
	t.Helper()
	if _, _, err := parser.New().ParseSQL(sql); err != nil {
		t.Errorf("%v\n%s", err, sql)
	}
}

// Defaults of columns that were added to old rows.
func TestOriginDefaults(t *testing.T) {
	for column, want := range map[string]string{
		`"origin_default":"","origin_default_bit":"","type":{"Tp":16,"Flag":33,"Flen":1}`: "x'00'",
		`"origin_default":"69","type":{"Tp":13}`:                                          "2069",
		`"origin_default":"70","type":{"Tp":13}`:                                          "1970",
		`"origin_default":"0000","type":{"Tp":13}`:                                        "0000",
		`"origin_default":"1e2","type":{"Tp":246,"Decimal":1}`:                            "100.0",
		`"origin_default":"-.25","type":{"Tp":246,"Decimal":1}`:                           "-0.3",
		`"origin_default":"-0.01","type":{"Tp":246,"Decimal":1}`:                          "0.0",
		`"origin_default":"010","type":{"Tp":246}`:                                        "10",
		`"origin_default":"0","type":{"Tp":13,"Flag":33,"Flen":4}`:                        "2000",
	} {
		info, err := ParseTableInfo([]byte(`{"cols":[{"id":2,"name":"a","state":5,` + column + `}]}`))
		if err != nil {
			t.Fatal(err)
		}
		key, _ := RowRange(1)
		values, err := NewRows(info).Decode(append(key, 0x80, 0, 0, 0, 0, 0, 0, 1),
			[]byte{0x80, 0, 0, 0, 0, 0})
		if err != nil || string(AppendSQL(nil, values[0])) != want {
			t.Errorf("%s: %q, %v", column, values, err)
		}
	}
}
