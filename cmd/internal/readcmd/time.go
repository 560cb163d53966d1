package readcmd

import (
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/ops/datadir"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// ParseT reads a timestamp flag. It never returns 0, which means "no timestamp" elsewhere.
func ParseT(flag, text string) (mvcc.TS, error) {
	if text == "" {
		return 0, datadir.MissingTime(flag)
	}
	ts, err := mvcc.ParseTS(text)
	switch {
	case err != nil:
		return 0, term.Usagef("--%s: %v", flag, err)
	case ts == 0:
		return 0, term.Usagef("--%s: the timestamp 0 is before all data", flag)
	}
	return ts, nil
}

// ParseSafePoint reads --safe-point. The operator types 0 to say that GC has never run. But to the
// callers, 0 means that the flag is missing. So it returns 1 instead, which is also before all
// data.
func ParseSafePoint(text string) (mvcc.TS, error) {
	ts, err := mvcc.ParseTS(text)
	if err != nil {
		return 0, term.Usagef("--safe-point: %v", err)
	}
	return max(ts, 1), nil
}

// announceReadTime prints the time at which a cluster is read.
func (a *App) announceReadTime(c *cluster.Cluster, t mvcc.TS) {
	newest, known := c.Newest()
	a.Opener.SayTime(t, newest, known)
}
