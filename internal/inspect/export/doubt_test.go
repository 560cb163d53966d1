package export

import (
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

func TestUnreadableDataHaveTheirOwnStep(t *testing.T) {
	_, s := storeWith(t, put{metaKey("DB:50", "Table:300"), []byte("{"), shop.Begin})
	c, err := openAt(t, shop.T3, s)
	must(t, err)
	tables, _, err := c.Tables(t.Context())
	must(t, err)
	ofSchema, err := c.Judge(t.Context(), tables)
	must(t, err)
	faults := cluster.Faults{On: c.Members[0], UnreadValues: 2}
	ofRows := Completeness{Doubts: c.doubtsOfReading(faults)}
	for want, v := range map[string]Completeness{"--schema": ofSchema, "check": ofRows} {
		if next := errs.Advice(v.Err()).String(); !strings.Contains(next, want) {
			t.Errorf("%q: the next step is %q", v.Lines(), next)
		}
	}
}

func TestDamageConcernsOnlyTheTablesThatDependOnIt(t *testing.T) {
	c, tables := open(t, shop.T3, openShop(t))
	in, err := c.selectWrites(tables)
	must(t, err)
	hit, other, schema := in.tables[0], in.tables[len(in.tables)-1], c.schemaSpans()
	for _, x := range []struct {
		inDoubt        []cluster.Span
		ofHit, ofOther int
	}{{nil, 0, 0}, {in.spans[:1], 1, 0}, {schema[:1], 1, 1}} {
		f := cluster.Faults{On: c.Members[0], NoRaftLog: true, InDoubt: x.inDoubt}
		v := Completeness{Doubts: doubtsOfDamage(f, in, schema)}
		if len(v.Of(hit).Doubts) != x.ofHit || len(v.Of(other).Doubts) != x.ofOther {
			t.Errorf("%x in doubt: %+v", x.inDoubt, v.Doubts)
		}
	}
}

func TestDoubtsAreToldApartByTheirFacts(t *testing.T) {
	c := new(Cluster)
	c.note(Doubt{Reason: unfitRows, Table: "a.b", Rows: 1, What: "one wording"})
	c.note(Doubt{Reason: unfitRows, Table: "a.b", Rows: 1, What: "another wording"})
	c.note(Doubt{Reason: omittedTable, Table: "a.b", What: "one wording"})
	if len(c.noted) != 2 || c.noted[1].Reason != omittedTable {
		t.Errorf("%+v", c.noted)
	}
}
