package main

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// oddFixture has three stores with the same regions. In the first region of oddTable, store2 has
// yet to apply a merge.
const (
	oddFixture = "v857-power3"
	oddTable   = 83
)

// fault changes a record of a store under a good checksum. key and value are those of a row's only
// version.
type fault func(s *scan.Store, ov *rocks.Overlay, key, value []byte) error

func dropRow(_ *scan.Store, ov *rocks.Overlay, key, _ []byte) error {
	return ov.Add(scan.CFWrite, ikey.KindDelete, key, nil)
}

func changeValue(_ *scan.Store, ov *rocks.Overlay, key, value []byte) error {
	w, err := mvcc.ParseWrite(value)
	w.ShortValue = []byte("odd")
	if err != nil {
		return err
	}
	return ov.Add(scan.CFWrite, ikey.KindPut, key, w.Append(nil))
}

func addRow(_ *scan.Store, ov *rocks.Overlay, key, value []byte) error {
	row, ts, _ := mvcc.SplitKey(key)
	user, err := mvcc.UserKey(row)
	if err != nil {
		return err
	}
	return ov.Add(scan.CFWrite, ikey.KindPut, mvcc.DataKey(append(user, 1), ts), value)
}

func changeRecord(change func(*raftstate.Region)) fault {
	return func(s *scan.Store, ov *rocks.Overlay, key, _ []byte) error {
		r, _ := s.RegionFinder().Find(key)
		d := r.State.Region
		d.EndKey, d.Peers = bytes.Clone(d.EndKey), slices.Clone(d.Peers)
		change(&d)
		now, err := r.State.Rewrite(r.State.State, d, false)
		if err != nil {
			return err
		}
		return ov.Add(scan.CFRaft, ikey.KindPut, raftstate.RegionStateKey(r.ID), now.Raw)
	}
}

// harm commits a fault at the n-th row of oddTable that has one short version, and returns the id
// of its region.
func harm(t *testing.T, mem *vfs.MemFS, dir string, n int, do fault) (region uint64) {
	shop.Write(t, memfs.New(mem), dir, func(s *scan.Store, ov *rocks.Overlay) {
		c := s.NewCursor(t.Context(), scan.Selection{Lower: []byte("z"), Upper: []byte("{")})
		var key, value []byte
		for key == nil && c.Next() {
			var versions []scan.Record
			for v := range c.Versions {
				v.Value = bytes.Clone(v.Value)
				versions = append(versions, v)
			}
			if user, _ := mvcc.UserKey(c.Key); mvcc.DescribeUserKey(user).TableID != oddTable ||
				len(versions) != 1 || c.Lock() != nil {
				continue
			}
			if w, _ := mvcc.ParseWrite(versions[0].Value); w.HasShortValue {
				if n--; n < 0 {
					key, value = c.AppendKey(nil, versions[0]), versions[0].Value
				}
			}
		}
		if err := c.Close(); err != nil || key == nil {
			t.Fatalf("no such row: %v", err)
		}
		region = s.RegionOf(key)
		if do(s, ov, key, value) != nil {
			t.Fatal("the fault fails")
		}
	})
	return region
}

// says runs a command, and wants an exit status and some words.
func says(t *testing.T, mem *vfs.MemFS, status int, line string, words ...string) string {
	t.Helper()
	got := read(t, mem, line)
	if got.status != status {
		t.Fatalf("%s: status %d, want %d\n%s%s", line, got.status, status, got.out, got.talk)
	}
	contains(t, got.out+got.talk, words...)
	return got.out
}

// One record of one store is wrong under a good checksum. All commands agree on that, dump prints
// the right rows, and recover replaces the replica.
func TestMajorityDecides(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	want := read(t, fixtures.Mem(t, oddFixture), dumpAll+threeStores).out
	i := 0
	for _, c := range []struct {
		name string
		do   fault
	}{
		{"a row is dropped", dropRow},
		{"a border is higher", changeRecord(func(r *raftstate.Region) { r.EndKey[8] ^= 0x40 })},
		{"a border is lower", changeRecord(func(r *raftstate.Region) { r.EndKey[17]-- })},
		{"the version is higher",
			changeRecord(func(r *raftstate.Region) { r.Epoch.Version += 64 })},
		{"conf_ver is lower", changeRecord(func(r *raftstate.Region) { r.Epoch.ConfVer-- })},
		{"the id of a peer", changeRecord(func(r *raftstate.Region) { r.Peers[0].ID += 4096 })},
	} {
		for dir := range strings.FieldsSeq(threeStores) {
			if i++; !fixtures.Takes(i, 4) {
				continue
			}
			t.Run(c.name+dir, func(t *testing.T) {
				mem := fixtures.Mem(t, oddFixture, fixtures.WithPD())
				harm(t, mem, dir, 0, c.do)
				says(t, mem, 1, "check /pd"+threeStores, "odd-replica")
				says(t, mem, 1, "compare --pd /pd"+threeStores, "1 different")
				if says(t, mem, 0, dumpAll+threeStores, "has wrong or missing rows") != want {
					t.Error("dump prints other rows")
				}
				says(t, mem, 0, "recover --yes --pd /pd"+threeStores, "odd-replica",
					"Data loss: none", "Done and verified")
				says(t, mem, 0, "check /pd"+threeStores)
				says(t, mem, 0, "compare --pd /pd"+threeStores)
				if says(t, mem, 0, dumpAll+threeStores) != want {
					t.Error("the rows have changed")
				}
			})
		}
	}
}

// One store has another value, and no raft log of the region has the entry any more. The majority
// wins, and the row is a possible loss.
func TestMajorityWithoutLog(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	want := read(t, fixtures.Mem(t, oddFixture), dumpAll+threeStores).out
	for _, dir := range fixtures.Some(1, strings.Fields(threeStores)) {
		mem := fixtures.Mem(t, oddFixture, fixtures.WithPD())
		harm(t, mem, dir, 0, changeValue)
		says(t, mem, 1, "check /pd"+threeStores, "odd-replica")
		says(t, mem, 0, "recover --yes --pd /pd"+threeStores, "odd-replica",
			"possible  table 83 (part of index 1): about 1 index entry", "Done in")
		says(t, mem, 0, "compare --pd /pd"+threeStores)
		if says(t, mem, 0, dumpAll+threeStores) != want {
			t.Errorf("%s: the rows have changed", dir)
		}
	}
}

// Only one store has a row. The others may have lost it, so they must not delete it unasked.
func TestRowOfOneStore(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const recover = "recover --yes --pd /pd"
	without := read(t, fixtures.Mem(t, oddFixture), dumpAll+threeStores).out
	mem := fixtures.Mem(t, oddFixture, fixtures.WithPD())
	region := harm(t, mem, "/store1", 0, addRow)
	says(t, mem, 2, dumpAll+threeStores, "store 4 has 1 committed row", "the majority does not "+
		"have")
	says(t, mem, 1, recover+threeStores, "rows-deleted", "--winner", "--force")

	forced := fixtures.Clone(t, mem)
	says(t, forced, 0, recover+" --force=rows-deleted"+threeStores)
	if says(t, forced, 0, dumpAll+threeStores) != without {
		t.Error("--force has not given the rows of the majority")
	}
	says(t, mem, 0, fmt.Sprintf("%s --winner %d=4%s", recover, region, threeStores))
	with := says(t, mem, 0, dumpAll+threeStores)
	if strings.Count(with, "\n") != strings.Count(without, "\n")+1 {
		t.Error("--winner has not kept the row")
	}
}

// Without a majority, recover refuses until the operator chooses, and dump is incomplete.
func TestNoMajority(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	want := read(t, fixtures.Mem(t, oddFixture), dumpAll+threeStores).out
	two := fixtures.Mem(t, oddFixture, fixtures.WithPD())
	region := harm(t, two, "/store0", 0, changeValue)
	const left, recover = " /store0 /store1", "recover --yes --pd /pd --failed-stores 5"
	says(t, two, 1, "check"+left, "no-majority")
	says(t, two, 2, dumpAll+left, "no majority shows which one is right")
	says(t, two, 1, recover+left, "no-majority", "6F6464 at ", "--winner")
	forced := fixtures.Clone(t, two)
	says(t, forced, 0, recover+" --force=no-majority"+left, "no majority shows", "Done in")
	says(t, forced, 0, "check"+left)
	says(t, two, 0, fmt.Sprintf("%s --winner %d=4%s", recover, region, left),
		"only your --winner says", "Done in")
	if says(t, two, 0, dumpAll+left) != want {
		t.Error("the rows are not those of the winner")
	}

	// Each store is wrong in its own way.
	three := fixtures.Mem(t, oddFixture, fixtures.WithPD())
	for i, dir := range strings.Fields(threeStores) {
		harm(t, three, dir, 1, []fault{dropRow, changeValue, addRow}[i])
	}
	says(t, three, 2, dumpAll+threeStores, "no majority")
	says(t, three, 1, "recover --yes --pd /pd"+threeStores, "no-majority")
}

// The majority must not finish a rewind, or take it back.
func TestRewindOfSomeStores(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const at = "471206266055426049"
	for _, rewound := range [][]string{{"/store0"}, {"/store1", "/store2"}} {
		mem := fixtures.Mem(t, oddFixture, fixtures.WithPD())
		for _, dir := range rewound {
			says(t, mem, 0, "reset --yes --safe-point 1 --force=multi-store,most-rows-lost,raft-tail "+
				"--to-ts "+at+" "+dir)
		}
		for line, status := range map[string]int{"check": 1, "check --quick": 1, "compare": 1,
			"recover --yes --pd /pd": 1, "recover --quick --yes --pd /pd": 1, dumpAll: 2} {
			says(t, mem, status, line+threeStores, "a repair has rewound")
		}
		says(t, mem, 0, "recover --yes --pd /pd --force=most-rows-lost --to-ts "+at+threeStores)
		says(t, mem, 0, "check"+threeStores)
	}
}

func TestCheckDoesNotCallUnfitReplicasEqual(t *testing.T) {
	t.Parallel()
	out := says(t, fixtures.Mem(t, "v857-restored3", fixtures.WithPD()), 1, "check /pd"+threeStores,
		"stores-unfit", "26 regions disagree on their raft log")
	if strings.Contains(out, "the same data") {
		t.Error(out)
	}
}

func TestDeletedRowsExplainsItsDoubts(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "v857-restored3", fixtures.WithPD())
	says(t, mem, 0, "recover --yes --to-ts consistent --deleted-rows /a --pd /pd"+threeStores)
	says(t, mem, 0, "deleted-rows -o /b /pd"+threeStores,
		"may have lost commits that the file does not have (other-loss)")
}

// A command that does not read all rows says so.
func TestUnreadRowsAreNamed(t *testing.T) {
	t.Parallel()
	const recover = "recover --yes --pd /pd --failed-stores 1,5,9 /store0 /store1"
	mem := fixtures.Mem(t, "multi5-lost3", fixtures.WithPD())
	says(t, fixtures.Clone(t, mem), 0, recover+" --quick", "Old data was not read",
		"resume reads it", "Done in")
	out := says(t, mem, 0, recover, "hold the same data")
	if strings.Contains(out, "not read") {
		t.Error(out)
	}
}

// The examination works beside the data, and finds the same.
func TestOddReplicaOnHosts(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	s := newTwoSides(t, oddFixture)
	harm(t, s.far, "/store1", 0, dropRow)
	const stores = " h1:/store0 h2:/store1 h3:/store2"
	for _, c := range []struct {
		line   string
		status int
		says   string
	}{
		{"check", 1, "odd-replica"}, {dumpAll, 0, "store 4 has wrong or missing rows"},
		{"recover --yes", 0, "odd-replica"}, {"check", 0, "hold the same data"},
	} {
		if status, out := s.run(t, c.line+stores, ""); status != c.status ||
			!strings.Contains(out, c.says) {
			t.Fatalf("%s: status %d\n%s", c.line, status, out)
		}
	}
}
