package export

import (
	"encoding/binary"
	"math"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/oracle/mariadb"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// A real server computes the generated column, and load.sh compares it with the stored value.
func TestMariaDBChecksGeneratedColumns(t *testing.T) {
	db := mariadb.Start(t)
	double := func(f float64) string { // as TiDB stores a positive one
		return string(binary.BigEndian.AppendUint64(nil, math.Float64bits(f)|1<<63))
	}
	date := func(day int) int { return ((2024*13+5)<<5 | day) << 41 }
	for _, c := range []struct {
		name, inputType, resultType, expression string
		input, right, wrong                     any
	}{
		// 2024-05-16 19:00 in UTC is the next day in Shanghai.
		{"day", `{"Tp":7}`, `{"Tp":10}`, "date(`a`)", date(16) | 19<<36, date(16), date(17)},
		{"number", intType, intType, "`a` / 2", 8, 4, 5},
		{"text", intType, textType, "concat('é', `a` / 2)", 1, "é0.5000", "é0.50"},
		{"ratio", intType, `{"Tp":5,"Flen":22,"Decimal":-1}`, "`a` / 3e0", 1, double(1. / 3),
			double(0.3333)},
		{"missing", intType, intType, "`a` / 2", nil, nil, 0},
	} {
		for stored, isRight := range map[any]bool{c.right: true, c.wrong: false} {
			columns := column(2, 1, "a", c.inputType, "") + "," + column(3, 2, "g", c.resultType,
				`,"generated_expr_string":"`+c.expression+`","generated_stored":true`)
			_, s := storeWith(t, define(7000, c.name, columns, "", shop.Begin),
				put{handleKey(7000, 1), row(2, c.input, 3, stored), shop.T1})
			view, tables := tablesAt(t, s, shop.T1, c.name)
			dir := t.TempDir()
			_, err := view.Write(t.Context(), fsys.NewOS(), dir, tables,
				Options{Format: SQL, Meter: new(scan.Meter)})
			must(t, err)
			db.Run(t, nil, "-e", "drop database if exists Audit")
			args := append([]string{dir + "/load.sh", "mysql"}, db.Connect()...)
			cmd := exec.Command("sh", args...)
			cmd.Env = append(os.Environ(), "MYSQL=mariadb")
			out, err := cmd.CombinedOutput()
			differs := strings.Contains(string(out), "columns differ")
			if (err == nil) != isRight || differs == isRight {
				t.Errorf("%s, stored %q: %v\n%s", c.name, stored, err, out)
			}
		}
	}
}
