package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"runtime/trace"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// defaultMemory is the default of --memory.
const defaultMemory = 512 << 20

// profile repairs a store within this process, and writes a profile of the processor's time.
func profile(dir string, t mvcc.TS, to string) error {
	return recorded(to, pprof.StartCPUProfile, pprof.StopCPUProfile, func() error {
		return repairHere(dir, t, runtime.GOMAXPROCS(0))
	})
}

// traced repairs a store within this process, with the threads of a large host. It prints what
// keeps the cores of that host idle.
func traced(dir string, t mvcc.TS, to string) error {
	err := recorded(to, trace.Start, trace.Stop,
		func() error { return repairHere(dir, t, manyCores) })
	if err != nil {
		return err
	}
	s, err := readTrace(to, runtime.GOMAXPROCS(0))
	if err == nil {
		s.print()
	}
	return err
}

func recorded(to string, start func(io.Writer) error, stop func(), do func() error) error {
	f, err := os.Create(to)
	if err != nil {
		return err
	}
	if err = start(f); err == nil {
		err = do()
		stop()
	}
	return errors.Join(err, f.Close())
}

// repairHere does what reset does. Without a T, it does what recover does if stores 2 and 3 are
// lost. It says when each step begins.
func repairHere(dir string, t mvcc.TS, threads int) error {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(defaultMemory))
	began := time.Now()
	o := repair.ClusterOptions{Command: "reset", Threads: threads, Memory: defaultMemory,
		Now: began, Plan: plan.Options{PlanID: "bench", ToTS: t, SafePoint: 1},
		Say: func(format string, args ...any) {
			fmt.Printf("  %7.3f s  %s\n", time.Since(began).Seconds(), fmt.Sprintf(format, args...))
		}}
	if t == 0 {
		o.Command, o.Plan = "recover", plan.Options{PlanID: "bench", FailedStores: []uint64{2, 3}}
	}
	stores := repairs.Local(fsys.NewOS(), []string{dir}, scan.Options{Memory: defaultMemory})
	res, err := repair.Cluster(context.Background(), stores, o)
	if err == nil {
		o.Say("%s", res.State)
	}
	return err
}
