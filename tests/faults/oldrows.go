package faults

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The fixtures are so small that any repair reads most of their blocks. This file gives them old
// rows in SSTs of their own, and aims the faults at the blocks and records that --quick may skip.

// oldRows is the number of rows that addOldRows adds to a cluster.
const oldRows = 600

// addOldRows adds rows with long values to the open regions. No raft log has them.
func (o *origin) addOldRows(t testing.TB) {
	commit := o.end
	for _, versions := range o.rows {
		commit = min(commit, versions[len(versions)-1].commit)
	}
	record := mvcc.Write{Type: mvcc.WritePut, StartTS: commit - 1}
	changes := map[uint64][]change{} // by store
	for _, r := range o.open {
		if len(r.rows) == 0 || r.rows[len(r.rows)-1][0] == 'm' { // TiDB's schema
			continue
		}
		last, _, err := mvcc.DecodeBytes([]byte(r.rows[len(r.rows)-1]))
		must(t, err)
		for i := range oldRows / len(o.open) {
			row := string(mvcc.EncodeBytes(nil, fmt.Appendf(slices.Clip(last), "\x02%03d", i)))
			if !(slot{key: row}).in(r.Region) {
				break
			}
			value := strings.Repeat(fmt.Sprintf("old %03d ", i), 40)
			for _, p := range r.Peers {
				changes[p.StoreID] = append(changes[p.StoreID],
					change{scan.CFDefault, []byte("z" + valueSlot(row, record.StartTS).key),
						[]byte(value)},
					change{scan.CFWrite, []byte("z" + writeSlot(row, commit).key),
						record.Append(nil)})
			}
		}
	}
	for i, dir := range o.dirs {
		s := store{t, o.mem, dir}
		flushAt := func(now time.Time) {
			s.look(func(o *scan.Store) { s.flushAt(now, o.DB, 0, o.DB.Names()...) })
		}
		if own := changes[o.ids[i]]; len(own) > 0 {
			flushAt(o.end.Time())
			s.look(func(o *scan.Store) { s.commit(o.DB, own...) })
			flushAt(commit.Time())
			s.renewApplyStates()
		}
	}
}

// badBlock returns a fault that flips a bit in a data block of a column family. If the fault aims
// at a row, it is the block in which that row begins, in the newest SST that has it.
func badBlock(cf string) fault {
	return fault{name: "sst-" + cf + "/bad-block", do: func(v victim) bool {
		var files []string
		row := []byte("z" + v.aim.row)
		v.look(func(s *scan.Store) {
			if p, err := s.DB.CF(cf).NewPass(row, append(slices.Clip(row), 0xFF)); err == nil {
				defer p.Close()
				for ; v.aim.row != "" && p.Valid(); p.Next() {
					if p.File() != nil {
						files = []string{s.DB.TablePath(p.File().Number)}
						return
					}
				}
			}
			for _, f := range s.DB.CF(cf).Files() { // the larger, the more likely
				files = append(files,
					slices.Repeat([]string{s.DB.TablePath(f.Number)}, 1+int(f.Size>>10))...)
			}
		})
		file := pick(v, files)
		r, err := sst.Open(v.fs(), file, sst.ReaderOptions{LargestSeq: ikey.MaxSeq})
		must(v.t, err)
		defer r.Close()
		blocks := r.BlockBounds()
		block := pick(v, blocks)
		if i := slices.IndexFunc(blocks, func(b sst.Block) bool {
			return bytes.Compare(b.Separator, row) >= 0
		}); v.aim.row != "" && i >= 0 {
			block = blocks[i]
		}
		v.t.Logf("%s, the block at %d", file, block.Offset)
		b := v.read(file)
		b[block.Offset+block.Size/2] ^= 1
		v.write(file, b)
		return true
	}}
}

// listLoggedInSSTs returns the hot rows whose long value at a time is in the raft logs, and in the
// SSTs of midlife.
func (l *life) listLoggedInSSTs(at mvcc.TS) []string {
	return slices.DeleteFunc(slices.Clone(l.hot), func(row string) bool {
		x := l.history.at(row, at)
		return x.commit <= l.end || x.commit > l.midlife || len(x.value) <= longestShortValue
	})
}

// aimAtOldRows turns an outage into one after which the operator types recover --quick. In most, a
// site is lost, and one or two stores are left. One in three keeps the faults that it had.
func (o *outage) aimAtOldRows(r *rand.Rand) {
	l, drawn := o.life, o.blows
	o.repair.way, o.repair.quick, o.blows = byRecover, true, nil
	for i := range l.stores {
		if l.stores[i].layout == unflushed && !oneIn(r, 4) {
			l.stores[i].layout = flushed
		}
	}
	hot, inSSTs := choose(r, l.hot), l.listLoggedInSSTs(cmp.Or(o.repair.toTS, mvcc.MaxTS))
	if len(inSSTs) > 0 {
		hot = choose(r, inSSTs)
	}
	left := l.membersOf(l.logOf(hot), r)
	left = left[:choose(r, []int{1, 1, 2, 2, len(left)})]
	if len(left) <= 2 {
		for i := range l.dirs {
			if !slices.Contains(left, i) {
				o.loseStore(i)
			}
		}
	}
	add := func(b blow) {
		b.number, b.store = len(o.blows)+1, choose(r, left)
		if !slices.Contains(left, b.copyTo) || b.copyTo == b.store {
			b.copyTo = -1
		}
		o.blows = append(o.blows, b)
	}
	if oneIn(r, 3) {
		for _, b := range drawn {
			if b.stage != volume {
				add(b)
			}
		}
		return
	}
	for range choose(r, []int{1, 1, 2}) {
		cf := choose(r, []string{scan.CFDefault, scan.CFDefault, scan.CFWrite})
		b := blow{fault: badBlock(cf), stage: file, seed: r.Uint64(), copyTo: -1}
		if oneIn(r, 3) {
			b.fault, b.stage = choose(r, choose(r, faultGroups[:2]).faults), oldRecord
		}
		switch log, n := l.logOf(hot), r.IntN(4); {
		case n == 0, n == 1 && len(inSSTs) > 0:
			b.aim = aim{log.ID, hot}
		case n == 1:
			b.aim = aim{log.ID, choose(r, log.rows)}
		case n == 2: // mostly an old row, far from the hot ones
			other := choose(r, l.open)
			b.aim = aim{other.ID, choose(r, append(slices.Clip(other.rows), hot))}
		}
		add(b)
	}
}
