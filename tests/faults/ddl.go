package faults

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Some rows are in no public table, and are still no garbage. This file gives an old cluster such
// rows, and aims faults at them.

// ddlState is what a DDL job has done to the table of the first hot row.
type ddlState int

const (
	noDDL ddlState = iota
	// fillsPartition: it is a new partition, which REORGANIZE PARTITION has been filling since
	// before the safe point.
	fillsPartition
	// dropsLate: it was dropped an hour ago, but GC keeps more than that.
	dropsLate
)

// withDDL gives every second old cluster a ddlState.
func (a age) withDDL(r *rand.Rand) age {
	if a.old && oneIn(r, 2) {
		a.ddl, a.halfDestroyed = choose(r, []ddlState{fillsPartition, dropsLate}), false
	}
	return a
}

// ownerOf returns the table whose definition has an id, and the field "partition" of it, if any.
func (l *life) ownerOf(id int64) (table int64, partitioning string) {
	if l.age.ddl != fillsPartition || id != describeRow(l.hot[0]).TableID {
		return id, ""
	}
	const owner, old = 998, `[{"id":999,"name":{"O":"old"}}]`
	return owner, fmt.Sprintf(`"partition":{"enable":true,"definitions":%s,`+
		`"dropping_definitions":%[1]s,"adding_definitions":[{"id":%d,"name":{"O":"new"}}]},`, old, id)
}

// dropLongAgo drops the table, and lets more time pass than the shortest life time of GC.
func (l *life) dropLongAgo() {
	l.dropTable()
	l.now = mvcc.FromTime(l.now.Time().Add(time.Hour), false)
	l.raiseCounters()
}

// aimAtDDL replaces the faults of every second cluster with a ddlState by one fault in that table.
// It hits an old row, because the raft logs would bring a new one back.
func (o *outage) aimAtDDL(r *rand.Rand) {
	l := o.life
	if l.age.ddl == noDDL || !l.hasSchema || oneIn(r, 2) {
		return
	}
	name := choose(r, []string{"write/undecodable", "write/missing", "value/missing"})
	log := l.logOf(l.hot[0])
	rows := slices.DeleteFunc(slices.Clone(log.rows), func(row string) bool {
		return describeRow(row).TableID != describeRow(l.hot[0]).TableID
	})
	o.blows = nil
	o.addBlow(name, l.membersOf(log, r)[0], choose(r, rows))
}
