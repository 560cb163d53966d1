package main

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// metDamage is damage at which a rewind of three stores can go on, without the damaged replica.
type metDamage struct {
	fixture, flags, file string
	edit                 func(b []byte)
}

var metDamages = map[string]metDamage{
	"apply state": {"tidb-mistakes", "--to-ts 471501350278791169 --pd /pd",
		"/store0/db/000048.sst", raiseSequenceOfApplyState},
	"value": {"multi3-dr-autosync", "--to-ts 470610604684214275 --safe-point 1",
		"/store2/db/000032.sst", func(b []byte) { clear(b[40000:40100]) }},
	"log entry": {"v857-power3", "--to-ts 471206266723893250 --pd /pd",
		"/store1/raft-engine/0000000000000001.raftlog", func(b []byte) { b[765110] ^= 0xFF }},
}

// raiseSequenceOfApplyState changes the sixth record of the first block as bad memory does, and
// keeps the checksum right. The block has no compression, and each length takes one byte.
func raiseSequenceOfApplyState(sst []byte) {
	const blockSize, header = 7933, 3
	entry := sst
	for range 5 {
		entry = entry[header+int(entry[1])+int(entry[2]):]
	}
	entry[header+int(entry[1])-2] ^= 1
	sum := crc32.Checksum(sst[:blockSize+1], crc32.MakeTable(crc32.Castagnoli))
	binary.LittleEndian.PutUint32(sst[blockSize+1:], (sum>>15|sum<<17)+0xa282ead8)
}

// refuseDamage runs a command that must name a damaged file, and leave its store as it is. It
// returns the messages.
func (w withPDs) refuseDamage(line, file string) string {
	w.t.Helper()
	store := file[:1+strings.Index(file[1:], "/")]
	before := fixtures.Tree(w.t, w.mem, store, journal.UndoRoot)
	var out, said bytes.Buffer
	status := newApp(memEnv(w.mem, &out, &said)).Run(w.t.Context(), strings.Fields(line))
	if status != 2 || !strings.Contains(said.String(), file) {
		w.t.Fatalf("%s: status %d\n%s%s", line, status, &out, &said)
	}
	fixtures.SameTree(w.t, store, fixtures.Tree(w.t, w.mem, store, journal.UndoRoot), before)
	return said.String()
}

// reset mends the damage that it meets, and leaves a step that finds the rest.
func TestResetLeavesNoDamageUnnamed(t *testing.T) {
	for name, c := range metDamages {
		t.Run(name, func(t *testing.T) {
			w := withFixture(t, c.fixture)
			w.editEach([]string{c.file}, c.edit)
			out := w.run(0, "reset --yes "+c.flags+threeStores, "Done")
			if !bytes.Contains(out, []byte(c.file)) {
				w.run(0, "status"+threeStores, "check --checksums")
				w.run(1, "check --checksums"+threeStores, c.file)
				w.run(0, "recover --yes --pd /pd"+threeStores, c.file)
			}
			w.run(0, "check /pd"+threeStores)
		})
	}
}

func TestResetMendsDamagedBlobFile(t *testing.T) {
	w := withFixture(t, "single-titan")
	const dir = "/data/db/titandb"
	w.editEach(w.filesIn(dir, ".blob"), func(b []byte) { clear(b[100 : len(b)-100]) })
	w.run(0, "reset --yes --safe-point 1 --to-ts 470610483541180419 /data", dir,
		"restored from the raft logs")
	w.run(0, "check /data")
}

// The file gets its damage after the plan was made.
func TestApplyRefusesDamageThatItMeets(t *testing.T) {
	c := metDamages["value"]
	w := withFixture(t, c.fixture)
	w.run(0, "recover --dry-run -o /plan.json "+c.flags+threeStores)
	w.editEach([]string{c.file}, c.edit)
	said := w.refuseDamage("apply --yes --force=unreadable-rows --plan /plan.json"+threeStores,
		c.file)
	if !strings.Contains(said, "tikv-repair check"+threeStores) {
		t.Errorf("no check is printed:\n%s", said)
	}
}

func TestSeedOfAWrongSequenceThatResetMeets(t *testing.T) { simulatePinned(t, "young:2819/2") }

func TestSeedOfABadLockThatResetMeets(t *testing.T) {
	simulatePinned(t, "young:nolull:12601058/3")
}
