package ddl

import (
	"strings"
	"testing"
)

// TiDB numbers the columns in the order in which they were added. Most statements do not matter.
func TestParse(t *testing.T) {
	tables, err := parse(`/*!40101 SET NAMES binary*/;
		CREATE DATABASE shop;
		USE shop;
		CREATE TABLE t (a INT PRIMARY KEY, b VARCHAR(20) DEFAULT 'x', c DECIMAL(10,2));
		ALTER TABLE t ADD COLUMN d INT AFTER a, DROP COLUMN b;
		ALTER TABLE t ADD INDEX (c);
		CREATE TABLE other.p (a VARCHAR(9) NOT NULL, g INT AS (1), PRIMARY KEY (a)
			/*T![clustered_index] CLUSTERED */) PARTITION BY KEY (a) PARTITIONS 3;
		CREATE TABLE gone (a INT);
		DROP TABLE shop.gone;`)
	if err != nil || len(tables) != 2 {
		t.Fatalf("%d tables, %v", len(tables), err)
	}
	one, two := tables[1], tables[0]
	if one.Name() != "shop.t" || len(one.Forms) != 2 || !one.Forms[0].PKIsHandle ||
		one.Forms[1].PKIsHandle || one.Forms[1].Primary() == nil {
		t.Errorf("%s has other forms: %+v", one.Name(), one.Forms)
	}
	var ids []int64
	for _, c := range one.Forms[0].Columns {
		ids = append(ids, c.ID)
	}
	if len(ids) != 3 || ids[0] != 1 || ids[1] != 4 || ids[2] != 3 {
		t.Errorf("the columns a, d, c have the ids %d", ids)
	}
	if !strings.HasPrefix(one.Create, "CREATE TABLE `t` (`a` INT PRIMARY KEY,`d` INT,`c` DEC") {
		t.Errorf("the statement is %s", one.Create)
	}
	if two.Name() != "other.p" || len(two.Forms) != 1 || !two.Forms[0].IsCommonHandle ||
		len(two.Forms[0].Partition.Definitions) != 3 || two.Forms[0].Columns[1].Generated == "" {
		t.Errorf("%s has other forms: %+v", two.Name(), two.Forms)
	}
	for _, bad := range []string{"CREATE TABLE t (a INT)", "CREATE TABLE d.t (a INT", "USE d; " +
		"CREATE TABLE t LIKE u"} {
		if _, err := parse(bad); err == nil {
			t.Errorf("%s: no error", bad)
		}
	}
}
