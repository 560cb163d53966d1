package datadir

import (
	"context"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

type VerifyResult struct {
	Dir        string             `json:"dir"`
	ToTS       string             `json:"to_ts"`
	ToTime     string             `json:"to_time"`
	Full       bool               `json:"full"`
	Holds      bool               `json:"holds"`
	Violations []verify.Violation `json:"findings"`
}

// verifyAnswer is the answer of a store to verify --to-ts.
type verifyAnswer struct {
	VerifyResult
	// Unread: a part of the store cannot be read.
	Unread bool
	Next   hint.Message
}

// Locate implements rpc.Located.
func (v *verifyAnswer) Locate(h rpc.Host) {
	v.Dir, v.Next = h.String(), h.Advice(v.Next)
	verify.Locate(v.Violations, h)
}

type VerifyArgs struct {
	T    mvcc.TS // 0: that of the newest rewind
	Full bool
	Now  time.Time // of the control host
}

var AskVerify = rpc.New("verify", verifyStore)

// verifyStore verifies that one store is at T, as a rewind to T leaves it. The result holds only if
// there is no violation, and all of the store could be read.
func verifyStore(j job, ctx context.Context, o VerifyArgs) (v verifyAnswer, err error) {
	t := o.T
	if t == 0 {
		if t, err = newestRewind(j.FS, j.Dir); err != nil {
			return v, err
		}
	}
	s, err := j.openStore(j.Dir, j.ScanOptions().PastDamage())
	if err != nil {
		return v, err
	}
	defer s.Close()
	if err := repair.RefuseFutureTOn(s, o.T, o.Now, nil); err != nil {
		return v, err
	}
	if err := j.echoT(s, t); err != nil {
		return v, err
	}
	found, err := verify.Rewind(ctx, s, verify.Options{T: t, Threads: j.Threads, Full: o.Full})
	if err != nil {
		return v, err
	}
	// After an earlier rewind to a time before t, the store has nothing newer than t either. But it
	// lacks versions of t, and reset cannot bring them back. before is that problem, or nil.
	before, err := agent.RewoundBefore(s, t)
	// That test reads the undo files of earlier repairs. If it meets damage, the result is still
	// printed, and FailWith fails the run at its end.
	unread := errs.Unreadable(err)
	if unread {
		j.FailWith(err)
	} else if err != nil {
		return v, err
	}
	v.Next = hint.Say("`reset --to-ts %s %D`", t, j.Dir)
	if p := before; p != nil {
		found = append(found, verify.Violation{Truth: p.Name(), What: problem.What(p)})
		v.Next = problem.Advice(p)
	}
	j.tellDamage(s)
	v.Unread = unread || len(s.Damage()) > 0
	v.VerifyResult = VerifyResult{Dir: j.Dir, ToTS: t.String(), ToTime: t.RFC3339(), Full: o.Full,
		Holds: len(found) == 0 && !v.Unread, Violations: append([]verify.Violation{}, found...)}
	return v, nil
}

// newestRewind returns the T of the newest rewind that is done.
func newestRewind(fs fsys.FS, dir string) (mvcc.TS, error) {
	journals, err := undo.Status(fs, dir, undo.Brief)
	if err != nil {
		return 0, err
	}
	for _, b := range slices.Backward(journals) {
		if b.State == "done" && b.ToTS != 0 {
			return b.ToTS, nil
		}
	}
	return 0, MissingTime("to-ts")
}

// MissingTime is the error of a command that needs a timestamp.
func MissingTime(flag string) error {
	return &errs.Error{Class: errs.ErrUsage, Op: "usage", Reason: "missing flag: --" + flag +
		" T, a TSO or a time with a zone such as 2026-02-03T04:05:06+01:00"}
}

// echoT is SayTime for one store. The operator then notices a wrong zone or a wrong digit.
func (a *Opener) echoT(s *scan.Store, t mvcc.TS) error {
	newest, err := s.NewestCommit()
	if err != nil && !errs.Unreadable(err) {
		return err
	}
	known := err == nil // damage is no error here: the caller reads the rest, and names it
	a.SayTime(t, newest, known)
	return nil
}
