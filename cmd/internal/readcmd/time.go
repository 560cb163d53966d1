package readcmd

import (
	"fmt"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// MissingTime is the error of a command that needs a timestamp.
func MissingTime(flag string) error {
	return term.Usagef("missing flag: --%s T, a TSO or a time with a zone such as "+
		"2026-02-03T04:05:06+01:00", flag)
}

// ParseT reads a timestamp flag. It never returns 0, which means "no timestamp" elsewhere.
func ParseT(flag, text string) (mvcc.TS, error) {
	if text == "" {
		return 0, MissingTime(flag)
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

// EchoT prints a timestamp in both forms, and its distance to the newest commit. The operator then
// notices a wrong zone or a wrong digit.
func (a *App) EchoT(s *scan.Store, t mvcc.TS) error {
	newest, err := s.NewestCommit()
	if err != nil && !errs.Unreadable(err) {
		return err
	}
	known := err == nil // damage is no error here: the caller reads the rest, and names it
	a.echoT(t, newest, known)
	return nil
}

func (a *App) echoT(t, newest mvcc.TS, known bool) {
	switch {
	case !known:
		a.Say("timestamp %s = %s", t, t.RFC3339())
	case newest == 0:
		a.Say("timestamp %s = %s; the store holds no commit", t, t.RFC3339())
	default:
		a.Say("timestamp %s = %s, %s the newest commit %s = %s", t, t.RFC3339(),
			distance(t, newest), newest, newest.RFC3339())
	}
}

// announceReadTime prints the time at which a cluster is read.
func (a *App) announceReadTime(c *cluster.Cluster, t mvcc.TS) {
	newest, known := c.Newest()
	a.echoT(t, newest, known)
}

// distance says where t is, seen from the newest commit.
func distance(t, newest mvcc.TS) string {
	if t == newest {
		return "the same as"
	}
	ms, side := t.Physical()-newest.Physical(), " after"
	if t < newest {
		ms, side = -ms, " before"
	}
	// A time.Duration ends at 292 years, and a timestamp with a digit too many is further away.
	if years := ms / (365 * 24 * time.Hour).Milliseconds(); years > 1 {
		return fmt.Sprintf("%d years%s", years, side)
	}
	return (time.Duration(ms) * time.Millisecond).String() + side
}
