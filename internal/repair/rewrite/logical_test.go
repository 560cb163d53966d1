package rewrite

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// oddT is what the odd stores are rewound to.
const oddT = mvcc.TS(450_000_000_000_000_000)

// oddOp is one write of the write column family; of a range tombstone value is the end.
type oddOp struct {
	ikey.Key
	value []byte
}

func openStore(t *testing.T, fs fsys.FS, dir string) *scan.Store {
	t.Helper()
	s, err := scan.Open(fs, dir, scan.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// oddStore is a history of writes and what may have become of them on the disk.
type oddStore struct {
	rng  *rand.Rand
	ops  []oddOp
	text string
	// lowest: at least half of the history is in so many tables of level 6, and all tables have
	// TiKV's properties; 0: anything can be.
	lowest int
	// bottommost gives all tables ZSTD and a filter, as TiKV does on its lowest level.
	bottommost bool
}

// newOddStore draws a history of few rows, so that everything meets everything: versions above and
// below T, of all types, with and without fences, written again, deleted both ways, under range
// tombstones; and, in some stores, what no TiKV writes.
func newOddStore(rng *rand.Rand) *oddStore {
	o := &oddStore{rng: rng}
	some := func(p float64) float64 { return p * float64(rng.IntN(2)) }
	rows, n := 1+rng.IntN(10<<rng.IntN(6)), rng.IntN(400)
	from := uint64(n * rng.IntN(4) / 4) // before it nothing is above T
	above, fences, deletes, ranges := some(0.4), some(0.3), some(0.2),
		some(0.01*float64(1+rng.IntN(3)))
	oddKeys, badValues, blobs, elsewhere := some(0.002)*some(1), some(0.002)*some(1),
		some(0.005)*some(1), some(0.02)
	o.text = fmt.Sprintf("%d rows, %d records, above T %v from %d on, fences %v, deletes %v, "+
		"range tombstones %v, odd keys %v, bad values %v, blobs %v, elsewhere %v",
		rows, n, above, from, fences, deletes, ranges, oddKeys, badValues, blobs, elsewhere)
	is := func(p float64) bool { return rng.Float64() < p }
	row := func() []byte {
		r := rng.IntN(rows)
		user := append([]byte("t\x80\x00\x00\x00\x00\x00\x00"), byte(r%3), '_', 'r', byte(r>>8))
		// some are prefixes of others
		return mvcc.LockKey(append(user, bytes.Repeat([]byte{byte(r)}, r%9)...))
	}
	for seq := uint64(1); seq <= uint64(n); seq++ {
		ts := oddT - mvcc.TS(rng.IntN(6))
		if seq > from && is(above) {
			ts = oddT + 1 + mvcc.TS(rng.IntN(4))
		}
		w := mvcc.Write{Type: "PDLR"[rng.IntN(4)], StartTS: ts - mvcc.TS(rng.IntN(3))}
		if w.HasShortValue = is(0.5); w.HasShortValue {
			w.ShortValue = bytes.Repeat([]byte("v"), rng.IntN(200))
		}
		if is(fences) {
			w.OverlappedRollback, w.HasGCFence = true, true
			w.GCFence = []mvcc.TS{0, oddT - 3, oddT, oddT + 1, oddT + 3}[rng.IntN(5)]
		}
		op := oddOp{ikey.Key{User: mvcc.AppendTS(row(), ts), Seq: seq, Kind: ikey.KindPut},
			w.Append(nil)}
		switch {
		case is(ranges):
			op.Kind, op.value = ikey.KindRangeDelete, row()
			if bytes.Compare(op.User, op.value) >= 0 {
				op.Kind, op.value = ikey.KindDelete, nil
			}
		case is(deletes):
			op.Kind, op.value = []ikey.Kind{ikey.KindDelete, ikey.KindSingleDelete}[rng.IntN(8)/7],
				nil
		case is(oddKeys):
			op.User = append(op.User, "odd"[:1+rng.IntN(3)]...)
		case is(elsewhere):
			op.User[0]++ // behind the data range: nobody's row
		case is(badValues):
			op.value = []byte("?")
		case is(blobs):
			op.Kind = ikey.KindBlobIndex
		}
		o.ops = append(o.ops, op)
	}
	return o
}

// everyRow has each row that can be made of one record above T, one at T and one below it. If mixed
// is set, the records of a row are in several tables.
func everyRow(rng *rand.Rand, mixed bool) *oddStore {
	o := &oddStore{rng: rng, text: fmt.Sprintf("every row, mixed %v", mixed)}
	fenced := func(kind byte, fence mvcc.TS) *mvcc.Write {
		return &mvcc.Write{Type: kind, OverlappedRollback: true, HasGCFence: true, GCFence: fence}
	}
	records := []*mvcc.Write{nil, {Type: 'P'}, {Type: 'P', HasShortValue: true}, {Type: 'D'},
		{Type: 'L'}, {Type: 'R'}, fenced('P', oddT), fenced('P', oddT+1), fenced('L', oddT),
		fenced('L', oddT+1)}
	const deleted = 1 // this many more choices: a Put under a tombstone
	n := len(records) + deleted
	for row := range n * n * n {
		choice := row
		for _, ts := range []mvcc.TS{oddT + 1, oddT, oddT - 1} {
			at := choice % n
			choice /= n
			w := &mvcc.Write{Type: 'P'}
			if at < len(records) {
				w = records[at]
			}
			if w == nil {
				continue
			}
			w.StartTS = ts - 1
			key := ikey.Key{User: mvcc.DataKey(fmt.Appendf(nil, "%04d", row), ts),
				Kind: ikey.KindPut}
			o.ops = append(o.ops, oddOp{key, w.Append(nil)})
			if at >= len(records) {
				key.Kind = ikey.KindDelete
				o.ops = append(o.ops, oddOp{key, nil})
			}
		}
	}
	if mixed { // a tombstone may come before its Put: then it hides nothing
		rng.Shuffle(len(o.ops), func(i, j int) { o.ops[i], o.ops[j] = o.ops[j], o.ops[i] })
	}
	for i := range o.ops {
		o.ops[i].Seq = uint64(i + 1)
	}
	return o
}

// write makes the history the write column family of a store: the oldest part on levels 6 and 5,
// each in several files, then files of level
// 0. What it returns is the rest, which is in the logs.
func (o *oddStore) write(t *testing.T, fs fsys.FS, dir string) (logs []oddOp) {
	t.Helper()
	s := openStore(t, fs, dir)
	defer s.Close()
	db, cf, rng := s.DB, s.DB.CF(scan.CFWrite), o.rng
	next, err := db.FreeNumber()
	if err != nil {
		t.Fatal(err)
	}
	c := rocks.Change{LastSeq: db.LastSeq + uint64(len(o.ops)), FoldLogs: true}
	for _, f := range cf.Files() {
		c.Delete = append(c.Delete, rocks.Deleted{CF: scan.CFWrite, LevelFile: f})
	}
	for i := range o.ops {
		o.ops[i].Seq += db.LastSeq
	}
	for _, name := range db.Names() {
		var logged []oddOp // the other families keep what the logs hold
		it := rocks.Newest(db.CF(name).Log().Iter())
		for ok := it.First(); ok && name != scan.CFWrite; ok = it.Next() {
			logged = append(logged, oddOp{it.Key().Clone(), bytes.Clone(it.Value())})
		}
		if len(logged) > 0 {
			c.Add = append(c.Add, rocks.Added{CF: name, Meta: o.table(t, s, name, next, logged, nil,
				0)})
			next++
		}
	}
	left := slices.Clone(o.ops)
	parts := 1 + rng.IntN(1+rng.IntN(6))
	for part := range parts {
		level, files := max(0, 6-part), 1
		if part >= 2 {
			level = 0
		} else {
			files += rng.IntN(4)
		}
		n := rng.IntN(1 + 2*len(left)/(parts-part+1))
		if part == 0 && o.lowest > 0 {
			files, n = o.lowest, len(left)*(1+rng.IntN(2))/2
		}
		if part == parts-1 && rng.IntN(2) == 0 {
			n = len(left) // nothing is in the logs
		}
		points, dels := slices.Clone(left[:min(n, len(left))]), []ikey.RangeDel(nil)
		left = left[len(points):]
		points = slices.DeleteFunc(points, func(p oddOp) bool {
			if p.Kind == ikey.KindRangeDelete {
				dels = append(dels, ikey.RangeDel{Start: p.User, End: p.value, Seq: p.Seq})
			}
			return p.Kind == ikey.KindRangeDelete
		})
		slices.SortFunc(points, func(a, b oddOp) int { return ikey.Compare(a.Key, b.Key) })
		if len(dels) > 0 {
			files = 1
		}
		for i := range files {
			end := len(points) / (files - i)
			for end > 0 && end < len(points) && bytes.Equal(points[end].User, points[end-1].User) {
				end++
			}
			if end == 0 && len(dels) == 0 {
				continue
			}
			c.Add = append(c.Add, rocks.Added{CF: scan.CFWrite, Level: level,
				Meta: o.table(t, s, scan.CFWrite, next, points[:end], dels, uint64(part+1))})
			points, next = points[end:], next+1
		}
	}
	c.NextNumber = next + 1
	after, records, err := db.Draft(c, next)
	if err == nil {
		err = manifest.Write(fs, fs.PathJoin(db.Dir, manifest.ManifestName(next)), records,
			db.State.Path)
	}
	if err == nil {
		err = fsys.WriteFileSync(fs, fs.PathJoin(db.Dir, "CURRENT"),
			[]byte(manifest.ManifestName(after.Number)+"\n"), "")
	}
	if err != nil {
		t.Fatal(err)
	}
	return left
}

func (o *oddStore) table(t *testing.T, s *scan.Store, cf string, number uint64, points []oddOp,
	dels []ikey.RangeDel, epoch uint64) *manifest.FileMeta {
	t.Helper()
	name := s.FS.PathJoin(s.DB.Dir, manifest.TableName(number))
	f, err := s.FS.Create(name, fsys.DiskWriteCategory)
	if err != nil {
		t.Fatal(err)
	}
	wo := sst.WriterOptions{CFID: s.DB.CF(cf).Meta.ID, CFName: cf, BlockSize: 64 << o.rng.IntN(8)}
	if o.bottommost {
		wo.Compression, wo.Filter = sst.CompressionZSTD, true
	}
	// Else nothing says what the table may hold. Collectors do not look at single deletes, which
	// TiKV does not write.
	single := func(p oddOp) bool { return p.Kind == ikey.KindSingleDelete }
	if cf == scan.CFWrite && (o.lowest > 0 || o.rng.IntN(4) > 0) &&
		!slices.ContainsFunc(points, single) {
		wo.Collectors = []sst.Collector{mvcc.NewMVCCCollector(mvcc.MVCCOptions{StaleTS: true})}
	}
	w := sst.NewWriter(f, wo)
	for _, p := range points {
		err = errors.Join(err, w.Add(p.Key, p.value))
	}
	for _, d := range dels {
		err = errors.Join(err, w.AddRangeDel(d))
	}
	m, ferr := w.Finish()
	if err = errors.Join(err, ferr, f.Close()); err != nil {
		t.Fatal(err)
	}
	meta := rocks.MetaOf(number, m, nil, time.Unix(1_800_000_000, 0))
	meta.Epoch = epoch
	return meta
}

// plainly is the logical pass without any of its shortcuts: every row is taken record by record, in
// one go.
func (w *Rewriter) plainly(ctx context.Context) (*Effect, error) {
	p := w.newShardReader(ctx, 0)
	p.values = w.newValueChecker(nil, p.effect)
	defer p.values.in.Close()
	var err error
	if p.records, err = w.store.DB.CF(scan.CFWrite).NewPass([]byte{'z'},
		[]byte{'z' + 1}); err != nil {
		return nil, err
	}
	for err == nil && p.records.Valid() {
		err = p.handleNextRow()
	}
	err = cmp.Or(err, p.records.Err())
	if e := p.records.Close(); err == nil {
		err = e
	}
	p.tallies.addTo(p.effect)
	p.effect.changed, p.effect.logChanged = p.records.Touched(), p.records.LogTouched()
	return p.effect, err
}

// told is everything that an effect says and writes.
func told(t *testing.T, e *Effect) map[string]any {
	t.Helper()
	records := func(s rocks.Spools) (out []string) {
		if err := s.Each(1, func(k ikey.Key, value []byte) error {
			out = append(out, fmt.Sprintf("%X %v %X", k.User, k.Kind, value))
			return nil
		}); err != nil {
			t.Error(err)
		}
		if !slices.IsSorted(out) {
			t.Errorf("the new records are not in order: %s", out)
		}
		return out
	}
	tables := map[string]TableTally{}
	for n, l := range e.Tables {
		tables[n] = TableTally{Name: l.Name, Versions: l.Versions, Rows: l.Rows, Bytes: l.Bytes}
	}
	return map[string]any{
		"versions": e.VersionsRemoved, "rows": e.RowsChanged, "bytes": e.BytesRemoved,
		"default rows": e.DefaultRows, "fences": e.GCFencesCleared, "rows now": e.RowsNow,
		"rows at T": e.RowsAtT,
		"oldest":    e.Oldest, "newest": e.Newest, "tables": tables,
		"histogram": e.Histogram.Buckets(1000),
		"changed":   e.changed,
		"gcFenced":  slices.Sorted(maps.Keys(e.gcFenced)), "logs change": e.logChanged,
		"write": records(e.writeRecords), "default": records(e.defaultRecords),
	}
}

// expected is what an oddStore's history says, without tables and iterators.
func (o *oddStore) expected() map[string]any {
	newest := map[string]oddOp{}
	for _, op := range o.ops {
		if op.Kind != ikey.KindRangeDelete {
			newest[string(op.User)] = op
			continue
		}
		for k, v := range newest {
			if k >= string(op.User) && k < string(op.value) {
				v.Kind = ikey.KindDelete
				newest[k] = v
			}
		}
	}
	type version struct {
		ts    mvcc.TS
		value []byte
	}
	var versions, rows, size, deflt, fences, now, atT int64
	lost, all := map[string]bool{}, map[string][]version{} // newest first
	for _, k := range slices.Sorted(maps.Keys(newest)) {
		op := newest[k]
		prefix, ts, ok := mvcc.SplitKey(op.User)
		w, err := mvcc.ParseWrite(op.value)
		if row := string(prefix); op.Kind != ikey.KindPut || !ok || err != nil {
			continue
		} else if data := w.Type == mvcc.WritePut || w.Type == mvcc.WriteDelete; ts > oddT {
			versions, size = versions+1, size+int64(len(op.User)+len(op.value))
			if data && !lost[row] {
				lost[row] = true
				rows++
			}
			if w.NeedsDefault() {
				deflt++
			}
		} else if w.GCFence > oddT {
			fences++
		}
		all[string(prefix)] = append(all[string(prefix)], version{ts, op.value})
	}
	visible := func(t mvcc.TS, vs []version) int64 {
		_, _, ok, _ := mvcc.Visible(t, func() (mvcc.TS, []byte, bool) {
			if len(vs) == 0 {
				return 0, nil, false
			}
			v := vs[0]
			vs = vs[1:]
			return v.ts, v.value, true
		})
		if ok {
			return 1
		}
		return 0
	}
	for _, vs := range all {
		now, atT = now+visible(mvcc.MaxTS, vs), atT+visible(oddT, vs)
	}
	return map[string]any{"versions": versions, "rows": rows, "bytes": size, "default rows": deflt,
		"fences":   fences,
		"rows now": now, "rows at T": atT}
}

// However the logical pass runs - in shards, in stretches of rows, spilled or not - it says and
// writes what taking every row record by record does, and what follows from the history. What it
// tells the physical pass about tables and their fences is what the rule for single records comes
// to.
func TestLogicalPassShortcuts(t *testing.T) {
	fixtures.Long(t)
	const seed, stores = 20, 200
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	fs := fixtures.Disk(fixtures.Mem(t, "single-clean-stop"))
	count := map[string]int{}
	for i := range stores {
		o := newOddStore(rng)
		if i < 2 {
			o = everyRow(rng, i == 1)
		}
		logs := o.write(t, fs, "/data")
		s := openStore(t, fs, "/data")
		over := s.DB.NewOverlay()
		for _, op := range logs {
			if err := over.Add(scan.CFWrite, op.Kind, op.User, op.value); err != nil {
				t.Fatal(err)
			}
		}
		over.Close()
		for _, threads := range []int{1, 3} {
			what := fmt.Sprintf("store %d (%s), %d threads", i, o.text, threads)
			ro := Options{T: oddT, Threads: threads}
			ctx := context.Background()
			slow, err := New(ctx, s, ro)
			if err != nil {
				t.Fatal(err)
			}
			fast, err := New(ctx, s, ro)
			if err != nil {
				t.Fatal(err)
			}
			if threads > 1 {
				fast.spill = rocks.Spill{Dir: "/spill", Limit: 256}
			}
			want, wantErr := slow.plainly(ctx)
			got, gotErr := fast.logicalPass(ctx)
			if wantErr != nil || gotErr != nil {
				count["refused"]++
				if wantErr == nil || gotErr == nil ||
					threads == 1 && wantErr.Error() != gotErr.Error() {
					t.Fatalf("%s: %v, want %v", what, gotErr, wantErr)
				}
				continue
			}
			aside, err := New(ctx, s, ro)
			if err != nil {
				t.Fatal(err)
			}
			aside.settled = unchanged(t, aside)
			less, err := aside.logicalPass(ctx)
			if err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			if d := gocmp.Diff(withoutCounts(told(t, want)),
				withoutCounts(told(t, less))); d != "" {
				t.Fatalf("%s (-all tables +without %v):\n%s", what, aside.settled, d)
			}
			count["settled"] += len(aside.settled)
			// A quick pass only estimates the rows, but must write the same.
			aside.options.Quick, aside.guessesPerLookup = true, 3
			quick, err := aside.logicalPass(ctx)
			if err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			exact, guessed := withoutCounts(told(t, want)), withoutCounts(told(t, quick))
			guessed["rows lost"] = exact["rows lost"]
			if d := gocmp.Diff(exact, guessed); d != "" {
				t.Fatalf("%s (-all tables +quick without %v):\n%s", what, aside.settled, d)
			}
			is := told(t, got)
			if d := gocmp.Diff(told(t, want), is); d != "" {
				t.Fatalf("%s (-record by record +with shortcuts):\n%s", what, d)
			}
			for name, n := range o.expected() {
				if is[name] != n {
					t.Errorf("%s: %s %v, the history says %v", what, name, is[name], n)
				}
			}
			for _, e := range []*Effect{got, less} {
				compareExistedAt(t, what, s, e, count)
			}
			count["versions"] += int(got.VersionsRemoved)
			count["fences"] += int(got.GCFencesCleared)
			for _, s := range got.defaultRecords {
				_, all := rocks.Spools{s}.Size()
				count["spilled"] += int(all - s.Used())
			}
			sameFates(t, what, fast, count)
		}
		s.Close()
	}
	for _, name := range []string{"refused", "versions", "fences", "spilled", "settled",
		"existed: true", "existed: false",
		"tables by keys alone", "tables by records", "tables that stay"} {
		if count[name] == 0 {
			t.Errorf("%s: none, the test shows less than it should", name)
		}
	}
	t.Log(count)
}

// compareExistedAt compares Effect.ExistedAt with a lookup, for each row with a record after T.
func compareExistedAt(t *testing.T, what string, s *scan.Store, e *Effect, count map[string]int) {
	records, err := s.DB.CF(scan.CFWrite).NewStream(nil, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer records.Close()
	probe := s.NewRowProbe(oddT)
	defer probe.Close()
	for more := records.First(); more; more = records.Next() {
		if row, ts, ok := mvcc.SplitKey(records.User()); ok && ts > oddT {
			want, err := probe.Exists(row)
			if got, isKnown := e.ExistedAt(oddT, row); err != nil || !isKnown || got != want {
				t.Fatalf("%s: %q existed: %v, want %v, %v", what, row, got, want, err)
			}
			count[fmt.Sprint("existed: ", want)]++
		}
	}
}

// A row that did not fit into the memory must not pass for one that existed.
func TestTooManyNewRowsAreUnknown(t *testing.T) {
	s := openStore(t, fixtures.Disk(fixtures.Mem(t, "single-clean-stop")), "/data")
	defer s.Close()
	for memory, want := range map[int64]bool{4 << 10: false, 64 << 20: true} {
		w, err := New(t.Context(), s, Options{T: 1, Threads: 2, Memory: memory})
		if err != nil {
			t.Fatal(err)
		}
		e, err := w.Read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		_, isKnown := e.ExistedAt(1, nil)
		if _, atOtherTime := e.ExistedAt(2, nil); isKnown != want || atOtherTime {
			t.Errorf("%d bytes of memory: %v, and at another time %v", memory, isKnown, atOtherTime)
		}
	}
}

// sameFates compares what the batches of each table of the set come to with what the rule says of
// each record.
func sameFates(t *testing.T, what string, w *Rewriter, count map[string]int) {
	t.Helper()
	cf := w.store.DB.CF(scan.CFWrite)
	for _, f := range cf.Files() {
		if !w.candidates[f.Number] {
			continue
		}
		r, done, err := cf.Table(f.FileMeta)
		if err != nil {
			t.Fatal(err)
		}
		one, batch := w.rule(scan.CFWrite), w.batchRule(scan.CFWrite, f, w.rule(scan.CFWrite))
		in := r.NewBatches()
		var got fates
		touched, gcFenced := uint64(0), false
		for in.Next() {
			got.reset(in.Len())
			if err := batch(&in.Batch, &got); err != nil {
				t.Fatal(err)
			}
			changed := map[int]string{}
			for _, c := range got.changed {
				changed[c.i] = string(c.value)
			}
			for i := range in.Len() {
				fate, v, err := one(in.Key(i), in.Value(i))
				if err != nil {
					t.Fatal(err)
				}
				now, isChanged := changed[i]
				if got.drop[i] != (fate == recordDropped) || isChanged != (fate == recordChanged) ||
					isChanged && now != string(v) {
					t.Fatalf("%s: table %d, %v: dropped %v, changed %v, want fate %d", what,
						f.Number, in.Key(i), got.drop[i], isChanged, fate)
				}
				gcFenced = gcFenced || fate == recordChanged
				if fate != recordKept {
					touched++
				}
			}
		}
		if err := in.Err(); err != nil {
			t.Fatal(err)
		}
		in.Close()
		if err := done(); err != nil {
			t.Fatal(err)
		}
		if w.changed[f.Number] != touched || w.gcFenced[f.Number] != gcFenced {
			t.Errorf("%s: table %d is said to change %v, to have fences %v; it does %v, has %v",
				what, f.Number, w.changed[f.Number], w.gcFenced[f.Number], touched, gcFenced)
		}
		switch {
		case gcFenced:
			count["tables by records"]++
		case touched > 0:
			count["tables by keys alone"]++
		default:
			count["tables that stay"]++
		}
	}
}
