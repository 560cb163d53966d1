package ddl

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/tikv-repair/tikv-repair/tidb"
)

func TestValuesOfAddedColumns(t *testing.T) {
	b, err := os.ReadFile("testdata/added.tsv")
	if err != nil {
		t.Fatal(err)
	}
	key := []byte("t\x80\x00\x00\x00\x00\x00\x00\x09_r\x80\x00\x00\x00\x00\x00\x00\x01")
	noColumns := []byte{0x80, 0, 0, 0, 0, 0}
	for _, line := range strings.Split(strings.TrimSuffix(string(b), "\n"), "\n")[2:] {
		definition, want, _ := strings.Cut(line, "\t")
		tables, err := parse("CREATE TABLE d.t (id INT PRIMARY KEY CLUSTERED); " +
			"ALTER TABLE d.t ADD c " + definition + "; ALTER TABLE d.t ALTER c DROP DEFAULT")
		if err != nil {
			t.Errorf("%s: %v", definition, err)
			continue
		}
		values, err := tidb.NewRows(tables[0].Forms[0]).Decode(key, noColumns)
		if err != nil {
			t.Errorf("%s: %v", definition, err)
			continue
		}
		got := strings.TrimSuffix(string(values[1].Data), "+00:00")
		switch values[1].Form {
		case tidb.Null:
			got = "NULL"
		case tidb.Binary:
			got = fmt.Sprintf("%X", got)
		}
		if got != want {
			t.Errorf("%s: %q, TiDB has %q", definition, got, want)
		}
	}
}

const abc = "USE d; CREATE TABLE t (a int NOT NULL, b varchar(9), c int); "

// Real TiDB makes the same table of the statements and of their result.
func TestAlter(t *testing.T) {
	const a, b, c = "a INT NOT NULL,", "b VARCHAR(9),", "c INT"
	for _, x := range [][2]string{
		{"ALTER TABLE t ADD UNIQUE KEY u (b); CREATE INDEX i ON t (c)",
			"t (" + a + b + c + ",UNIQUE u(b),INDEX i(c))"},
		{"ALTER TABLE t ADD INDEX (c); ALTER TABLE t DROP c", "t (" + a + "b VARCHAR(9))"},
		{"ALTER TABLE t ADD INDEX (c); DROP INDEX c ON t", "t (" + a + b + c + ")"},
		{"CREATE INDEX i ON t (c); ALTER TABLE t RENAME INDEX i TO k",
			"t (" + a + b + c + ",INDEX k(c))"},
		{"ALTER TABLE t ADD PRIMARY KEY (a)", "t (" + a + b + c + ",PRIMARY KEY(a))"},
		{"ALTER TABLE t ADD PRIMARY KEY (c); ALTER TABLE t DROP PRIMARY KEY",
			"t (" + a + b + c + " NOT NULL)"},
		{`ALTER TABLE t ADD d char(9) DEFAULT 'C:\\temp' FIRST`,
			`t (d CHAR(9) DEFAULT 'C:\\temp',` + a + b + c + ")"},
		{"ALTER TABLE t MODIFY c int DEFAULT -4 AFTER a",
			"t (" + a + "c INT DEFAULT -4,b VARCHAR(9))"},
		{"ALTER TABLE t COMMENT 'x'; ALTER TABLE t COMMENT 'y'",
			"t (" + a + b + c + ") COMMENT = 'y'"},
		{"RENAME TABLE t TO u; ALTER TABLE u DROP IF EXISTS z", "u (" + a + b + c + ")"},
		{"CREATE TABLE IF NOT EXISTS t (z int)", "t (" + a + b + c + ")"},
		{"DROP DATABASE d; CREATE DATABASE d COLLATE gbk_bin; CREATE TABLE t (z int)",
			"t (z INT) DEFAULT COLLATE = GBK_BIN"},
	} {
		tables, err := parse(abc + x[0])
		if err != nil || len(tables) != 1 {
			t.Errorf("%s: %d tables, %v", x[0], len(tables), err)
		} else if got := strings.ReplaceAll(tables[0].Create, "`", ""); got != "CREATE TABLE "+
			x[1]+";\n" {
			t.Errorf("%s: %s", x[0], got)
		}
	}
}

func TestRefusals(t *testing.T) {
	for _, x := range [][2]string{
		{"ALTER TABLE t DROP COLUMN cc", "line 2: table t, DROP COLUMN `cc`: the table has no"},
		{"ALTER TABLE tt DROP COLUMN c", "line 2: table tt: no statement before it creates"},
		{"DROP TABLE tt", "DROP TABLE tt: no statement"},
		{"CREATE INDEX i ON t (z)", "no column z"},
		{"DROP INDEX i ON t", "no such key"},
		{"ALTER TABLE t ADD d int AFTER z", "no column z"},
		{"ALTER TABLE t ADD c int", "has that already"},
		{"ALTER TABLE t ADD INDEX (a, c), DROP c", "one that a key needs"},
		{"ALTER TABLE t MODIFY a bigint", "MODIFY COLUMN `a` BIGINT: the tool cannot follow"},
		{"ALTER TABLE t RENAME COLUMN a TO z", "cannot follow"},
		{"ALTER TABLE t CONVERT TO CHARSET gbk", "cannot follow"},
		{"ALTER TABLE t PARTITION BY HASH (a) PARTITIONS 2", "cannot follow"},
		{"ALTER TABLE t ADD d timestamp DEFAULT now()", "the value that the default had"},
		{"ALTER TABLE t ADD d int DEFAULT '1); DROP TABLE x'", "is no number"},
		{"ALTER TABLE t ADD d enum('a') DEFAULT 'b'", "no element"},
		{"CREATE TABLE t (a int)", "an earlier statement has created"},
		{"CRAETE TABLE u (a int)", `line 2: no statement that the tool reads begins with "CRAETE`},
		{"source more.sql", `begins with "source more.sql"`},
		{"CREATE TABEL u (a int)", `line 2: TiDB's syntax does not allow "TABEL u`},
		{"CREATE TABLE u (\na int, /* x\n */\nb itn,\nc int)", `line 5: TiDB's syntax does not allow "itn,"`},
		{"CREATE TABLE u (a int", "line 2: the statement is not complete"},
		{"INSERT INTO t VALUES ('a);\n", "the ' in line 2 is never closed"},
		{"-- u\rCREATE TABLE u (a int);\r", "line 2: a line ends with CR alone"},
		{"CREATE TABLE u (a int); # v\r\rCREATE TABLE v (a int);\n", "ends with CR alone"},
		{"CREATE\u00a0TABLE u (a int)", "line 2: an invisible character, U+00A0"},
		{"CREATE TABLE u (\n\u00a0a int)", "line 3: an invisible character, U+00A0"},
		{"CREATE TABLE u (`a`\u3000int)", "line 2: an invisible character, U+3000"},
		{"\ufeffCREATE TABLE u (a int)", "line 2: an invisible character, U+FEFF"},
		{"/* x\n", "begins in line 2 has no end"},
		{"CREATE TABLE u (\na int COMMENT '\xd0\xd5\xc3\xfb')", "line 3: the text is not UTF-8"},
		{"CREATE TABLE u (a int COMMENT 'caf\xe9 noir')", "the text is not UTF-8"},
		{"CREATE TABLE u (a int DEFAULT " + strings.Repeat("(", 3e6), "more than 200 parentheses"},
		{"CREATE TABLE u (a int AS (" + strings.Repeat("1+", 3e6), "do not fit into memory"},
		{"\x00\x00\x00", `begins with "\x00`},
	} {
		_, err := parse(abc + "\n" + x[0])
		if err == nil || !strings.Contains(err.Error(), x[1]) || len(err.Error()) > 220 {
			t.Errorf("%.60q: %.300v", x[0], err)
		}
	}
}

const shown = "CREATE TABLE `t` (\n  `a` int NOT NULL COMMENT 'x;\\\\ -- |',\n  `b` int\n)"

// The same table, as people bring it.
var texts = map[string]string{
	"script":   "use d\n" + shown,
	"comments": "# '\nUSE d; -- \"\n/* ` \xff */ " + shown + " /*M!999999\\- sandbox */;",
	"windows":  strings.ReplaceAll("USE d;\n"+shown+";\n", "\n", "\r\n"),
	"mysqldump": "/*M!999999\\- enable the sandbox mode */ \n-- Host: h    Database: d\n" +
		"/*!40101 SET NAMES utf8 */;\nDROP TABLE IF EXISTS `t`;\n" + shown + ";\n" +
		"LOCK TABLES `t` WRITE;\n/*!40000 ALTER TABLE `t` DISABLE KEYS */;\n" +
		"INSERT INTO `t` VALUES\n(1,'\\'; DROP TABLE t; \xff'),\n(2,'a'';\\\\');\nUNLOCK TABLES;\n" +
		"DELIMITER ;;\n/*!50003 CREATE*/ /*!50017 DEFINER=`a`@`b`*/ /*!50003 TRIGGER x BEFORE " +
		"INSERT ON t FOR EACH ROW BEGIN SET @a=1; DROP TABLE t; END */;;\n" +
		"CREATE DEFINER=`a`@`%` PROCEDURE p() BEGIN CREATE TABLE u (a int); END ;;\nDELIMITER ;\n" +
		"/*!50001 CREATE ALGORITHM=UNDEFINED */\n/*!50001 VIEW `v` AS select 1 */;\n",
	"vertical": "USE d;\n*************************** 1. row ***************************\n" +
		"       Table: t\nCreate Table: " + shown + "\n1 row in set (0.00 sec)\n\n",
	"session": "mysql> use d\nDatabase changed\nmysql> show create table t\\G\n*** 1. row ***\n" +
		"       Table: t\nCreate Table: " + shown + "\nmysql> ",
	"box": "MySQL [d]> show create table t;\n+-------+----+\n| Table | Create Table   |\n" +
		"+-------+----+\n| t     | " + shown + " |\n+-------+----+\n1 row in set\n",
	"batch": "USE d;\nTable\tCreate Table\nt\t" +
		strings.NewReplacer("\n", `\n`, `\`, `\\`).Replace(shown) + "\n",
}

func TestTextsAsPeopleBringThem(t *testing.T) {
	const want = "CREATE TABLE `t` (`a` INT NOT NULL COMMENT 'x;\\\\ -- |',`b` INT);\n"
	for name, text := range texts {
		for _, r := range []io.Reader{strings.NewReader(text),
			iotest.OneByteReader(strings.NewReader(text))} {
			s := Schema{Memory: 1 << 20}
			err := s.Read(r, "")
			tables, e := s.Tables()
			if errors.Join(err, e) != nil || len(tables) != 1 || tables[0].Name() != "d.t" ||
				tables[0].Create != want {
				t.Errorf("%s: %v, %v, %+v", name, err, e, tables)
			}
			if name == "mysqldump" && s.Others != 3 {
				t.Errorf("%d views and stored programs, want 3", s.Others)
			}
		}
	}
}

func TestRowsTakeNoMemory(t *testing.T) {
	text := abc + "INSERT INTO t VALUES (1,'" + strings.Repeat("x", 4<<20) + "');\n" +
		strings.Repeat("INSERT INTO t VALUES "+strings.Repeat("(1,'a',2),", 400)+"(1,'a',2);\n", 99)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	s := Schema{Memory: 16 << 10}
	err := s.Read(strings.NewReader(text), "")
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; err != nil || n > 1<<20 {
		t.Errorf("%d bytes allocated, %v", n, err)
	}
}

func FuzzRead(f *testing.F) {
	for _, text := range texts {
		f.Add(text)
	}
	f.Add(abc + "ALTER TABLE t ADD d set('a') DEFAULT 1 AFTER a, ADD PRIMARY KEY (d), DROP c")
	f.Fuzz(func(t *testing.T, text string) {
		tables, err := parse(text)
		if err != nil {
			return
		}
		for _, table := range tables {
			for _, form := range table.Forms {
				if len(tidb.NewRows(form).Columns) > len(form.Columns) {
					t.Error("a row has more columns than its table")
				}
			}
		}
	})
}
