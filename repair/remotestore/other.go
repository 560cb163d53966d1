package remotestore

import (
	"context"
	"io"

	asked "github.com/tikv-repair/tikv-repair/ask"

	"github.com/klauspost/compress/flate"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair/guard"
	"github.com/tikv-repair/tikv-repair/repair/region"
	"github.com/tikv-repair/tikv-repair/repair/report"
)

// The calls of region.Other.
const (
	otherPD     call[none, *region.PDRecords]       = "other/pd"
	otherIsFile call[none, bool]                    = "other/is-file"
	otherReport remote.Stream[region.ReportRequest] = "other/report"
)

// OtherCalls are all calls that Other makes. They only read the directory of their session.
var OtherCalls = []string{string(otherPD), string(otherIsFile), string(otherReport),
	guard.Describe.Name(), guard.Digests.Name(), guard.Rows.Name(), guard.Tables.Name(),
	string(openLogs), string(logEntries), string(findImport), string(readImport)}

func (s *server) serveOther(l region.Other) {
	s.Defer(func() error { l.Close(); return nil })
	otherPD.handle(s, ask(l.PD))
	otherIsFile.handle(s, ask(l.IsFile))
	otherReport.Handle(s.Server,
		func(_ context.Context, r region.ReportRequest, _ io.Reader, out io.Writer) error {
			return deflate(out, func(w *flate.Writer) error {
				return l.Report(s.Context(), r, &sentLines{out: w}) // the store keeps the context
			})
		})
	s.serveLogs(l)
}

// sentLines writes the lines of a report. It also reads them, so that an error names its line.
type sentLines struct {
	plan.Input
	out io.Writer
}

func (l *sentLines) Add(line []byte) error {
	err := l.Input.Add(line)
	if err == nil {
		_, err = l.out.Write(append(line[:len(line):len(line)], '\n'))
	}
	return err
}

// Other returns the path of a session for a command that only reads it. SSTs that a raft log
// ingests are fetched into the directory temp of fs.
func Other(s *remote.Session, fs base.FS, temp string) region.Other {
	at := placeOf(s)
	return &other{at: at, fs: fs, temp: temp}
}

type other struct {
	at   place
	fs   base.FS
	temp string
	logs *logs
}

func (o *other) Rows() asked.Store { return asked.Remote(o.at.Session) }

func (o *other) PD(ctx context.Context) (*region.PDRecords, error) {
	return otherPD.do(ctx, o.at, none{}, nil)
}

func (o *other) IsFile(ctx context.Context) (bool, error) {
	return otherIsFile.do(ctx, o.at, none{}, nil)
}

func (o *other) Report(ctx context.Context, r region.ReportRequest, in report.Lines) error {
	lines, err := otherReport.Open(ctx, o.at.Session, r, nil)
	if err != nil {
		return err
	}
	defer lines.Close()
	_, err = io.Copy(&plan.LineWriter{Add: in.Add}, inflate(lines))
	return err
}

// Close leaves the lock to the end of the session.
func (o *other) Close() {
	if o.logs != nil {
		o.logs.stop()
	}
}
