package report

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// This file writes and reads reports. A report is a stream of JSON objects, one on each line, whose
// field "kind" tells their type. The report of a store begins with a LineStore. Lines for its
// regions, locks and other facts follow. A LineEnd closes it with the counts of these lines, so
// that the reader notices an incomplete report. A LinePD or a LineUnidentified can stand alone.
//
// While Input reads the report of a store, in.current has its first line, and in.counts has the
// counts so far.

// MarshalLine encodes a pointer to one of StoreReport, PeerReport, SchemaReport, LockReport,
// Activity, LoggedTxn, Answer, PDReport, Unidentified, EndReport as a line, the newline included.
// Kind and format are filled in.
func MarshalLine(v any) ([]byte, error) {
	switch x := v.(type) {
	case *StoreReport:
		x.Kind, x.Format = LineStore, ReportFormat
	case *PeerReport:
		// A PeerReport has no field for the kind, so insert the kind after the opening brace.
		b, err := json.Marshal(x)
		if err != nil {
			return nil, err
		}
		return append(append([]byte(`{"kind":"`+LineRegion+`",`), b[1:]...), '\n'), nil
	case *SchemaReport:
		x.Kind = LineSchema
	case *LockReport:
		x.Kind = LineLock
	case *Activity:
		x.Kind = LineActivity
	case *LoggedTxn:
		x.Kind = LineTxn
	case *Answer:
		x.Kind = LineAnswer
	case *PDReport:
		x.Kind, x.Format = LinePD, ReportFormat
	case *Unidentified:
		x.Kind = LineUnidentified
	case *EndReport:
		x.Kind = LineEnd
	default:
		return nil, fmt.Errorf("a report has no line for %T", v)
	}
	b, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return append(b, '\n'), nil
}

// lineKind returns the kind of a line. MarshalLine writes the kind first, so that most lines need
// no full parse here.
func lineKind(b []byte) (string, error) {
	kind, ok := bytes.CutPrefix(b, []byte(`{"kind":"`))
	for _, k := range []string{LineRegion, LineLock, LineActivity, LineTxn, LineSchema, LineStore,
		LineAnswer, LinePD, LineEnd} {
		if ok && len(kind) > len(k) && string(kind[:len(k)]) == k && kind[len(k)] == '"' {
			return k, nil
		}
	}
	var l struct {
		Kind string `json:"kind"`
	}
	if err := json.Unmarshal(b, &l); err != nil {
		return "", err
	}
	return l.Kind, nil
}

// Add reads the next line of a report. It skips blank lines. The caller adds the file and the line
// number to an error.
func (in *Input) Add(line []byte) error {
	if line = bytes.TrimSpace(line); len(line) == 0 {
		return nil
	}
	kind, err := lineKind(line)
	if err != nil {
		return fmt.Errorf("not a line of a report: %w", err)
	}
	// If chooseReport has preferred an earlier report of the store, skip this one up to its end
	// line.
	if in.skipping {
		if kind == LineEnd {
			in.skipping, in.current = false, nil
		}
		return nil
	}
	if kind != LineStore && kind != LinePD && kind != LineUnidentified && in.current == nil {
		return fmt.Errorf("a %q line before the first \"store\" line", kind)
	}
	switch kind {
	case LineStore:
		return in.beginReport(line)
	case LineRegion:
		// Region lines have their own decoder, which reuses its buffers.
		p, err := in.openPacking().line.decode(line)
		if err != nil {
			return err
		}
		in.counts.Regions++
		in.AddPeer(p)
		return in.checkStoreID("region", p.StoreID)
	case LineSchema:
		s, err := decode[SchemaReport](line)
		if err != nil {
			return err
		}
		in.AddSchema(s)
		return in.checkStoreID("schema", s.StoreID)
	case LineLock:
		l, err := decode[LockReport](line)
		if err != nil {
			return err
		}
		in.counts.Locks++
		in.Locks = append(in.Locks, l)
		return in.checkStoreID("lock", l.StoreID)
	case LineActivity:
		a, err := decode[Activity](line)
		if err != nil {
			return err
		}
		in.counts.Evidence++
		a.Kind = LineActivity // frees the decoded string
		in.Activity = append(in.Activity, a)
		return in.checkStoreID("replica", a.StoreID)
	case LineTxn:
		t, err := decode[LoggedTxn](line)
		if err != nil {
			return err
		}
		in.counts.Evidence++
		t.Kind = LineTxn
		in.Logged = append(in.Logged, t)
		return in.checkStoreID("transaction", t.StoreID)
	case LineAnswer:
		a, err := decode[Answer](line)
		if err != nil {
			return err
		}
		in.counts.Answers++
		in.Answers = append(in.Answers, a)
		return in.checkStoreID("answer", a.StoreID)
	case LinePD:
		p, err := decode[PDReport](line)
		if err != nil {
			return err
		}
		if err := checkFormat("PD", p.Format, p.Tool); err != nil {
			return err
		}
		in.PD = append(in.PD, p)
		return nil
	case LineUnidentified:
		u, err := decode[Unidentified](line)
		in.Unidentified = append(in.Unidentified, u)
		return err
	case LineEnd:
		return in.endReport(line)
	}
	return fmt.Errorf("unknown kind of line %q: a newer version of tikv-repair made the report; use "+
		"that version", kind)
}

func decode[T any](line []byte) (*T, error) {
	v := new(T)
	return v, json.Unmarshal(line, v)
}

// beginReport reads the first line of the report of a store.
func (in *Input) beginReport(line []byte) error {
	s, err := decode[StoreReport](line)
	if err != nil {
		return err
	}
	if err := s.upgrade(); err != nil {
		return err
	}
	if in.current != nil {
		return fmt.Errorf("the report of store %d is incomplete: the report of store %d begins "+
			"before its end", in.current.StoreID, s.StoreID)
	}
	s.Kind = LineStore
	in.current, in.counts = s, EndReport{StoreID: s.StoreID}
	if s.Answers != "" { // the lines are answers to a plan, and no new report
		return nil
	}
	// A store reports a second time after a recall of its lost records. chooseReport keeps the
	// report with more recalled records, and returns true if that is the earlier one.
	in.skipping = in.chooseReport(s)
	if !in.skipping {
		in.Stores = append(in.Stores, s)
	}
	return nil
}

// endReport reads the last line of the report of a store, and compares its numbers.
func (in *Input) endReport(line []byte) error {
	e, err := decode[EndReport](line)
	if err != nil {
		return err
	}
	want := in.counts
	want.Kind, want.Sampled = e.Kind, e.Sampled
	if *e != want {
		return fmt.Errorf("the report of store %d is incomplete: it has %d regions, %d locks, %d "+
			"answers and %d other lines, but its end line says %d, %d, %d and %d; run "+
			"collect on that store again", want.StoreID, want.Regions, want.Locks, want.Answers,
			want.Evidence, e.Regions, e.Locks, e.Answers, e.Evidence)
	}
	in.current, in.LoggedIsSample = nil, in.LoggedIsSample || e.Sampled
	return nil
}

// checkStoreID returns an error if a line is about another store than the one whose report is being
// read.
func (in *Input) checkStoreID(kind string, store uint64) error {
	if store != in.current.StoreID {
		return fmt.Errorf("a %s of store %d in the report of store %d", kind, store,
			in.current.StoreID)
	}
	return nil
}

// LineWriter is an io.Writer that calls Add for each complete line. A line is valid only during the
// call.
type LineWriter struct {
	Add func([]byte) error
	// buf has the beginning of a line whose newline has not been written yet.
	buf []byte
}

func (w *LineWriter) Write(p []byte) (int, error) {
	w.buf = append(w.buf, p...)
	for {
		i := bytes.IndexByte(w.buf, '\n')
		if i < 0 {
			return len(p), nil
		}
		if err := w.Add(w.buf[:i]); err != nil {
			return 0, err
		}
		w.buf = w.buf[i+1:]
	}
}
