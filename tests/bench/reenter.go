package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

var reentered = shape{name: "reenter", what: "reenter against the mysql client, on TiDB"}

// reenter enters each workload twice into a TiDB with its own storage: by reenter, and by piping
// the application's statements into the mysql client. Both must end with the same rows.
func (b *runner) reenter(s shape, scale float64) error {
	fmt.Printf("%s: %s\n", s.name, s.what)
	server, serverErr := exec.LookPath("tidb-server")
	if _, err := exec.LookPath("mysql"); err != nil || serverErr != nil {
		fmt.Printf("  NOT RUN: %v\n\n", errors.Join(serverErr, err))
		return nil
	}
	dir, err := os.MkdirTemp(b.dir, "reenter")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	tidb := exec.Command(server, "--host=127.0.0.1", "--status-host=127.0.0.1", "--socket=",
		"--path="+dir+"/data", "--temp-dir="+dir, "--log-slow-query="+dir+"/slow")
	if err := tidb.Start(); err != nil {
		return err
	}
	defer func() { _ = tidb.Process.Kill(); _ = tidb.Wait() }()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(time.Second) {
		if _, err := sendSQL("DO 0"); err == nil {
			break
		} else if time.Now().After(deadline) {
			return err
		}
	}
	results := b.table("reenter", "| workload | transactions | `mysql` | `reenter` | ratio |\n"+
		"|---|---|---|---|---|\n")
	for _, w := range workloads {
		for _, transactions := range []int{200, int(100_000 * scale)} {
			theirs, ours, err := b.enterBothWays(w, transactions, filepath.Join(dir, "rows.jsonl"))
			if err != nil {
				return fmt.Errorf("%s: %w", w.name, err)
			}
			results.add("| %s | %d | %.2f s | %.2f s | %.1f |", w.name, transactions, theirs,
				ours.wall, theirs/ours.wall)
			name := fmt.Sprintf("%s, %d transactions", w.name, transactions)
			b.sheet.Usage(name, ours.Usage)
			b.sheet.MemoryGoal(name, ours.Memory, defaultMemory)
		}
	}
	return nil
}

func (b *runner) enterBothWays(w workload, transactions int,
	path string) (piped float64, ours usage, err error) {
	atT, sql, file := w.generate(transactions)
	if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
		return 0, ours, err
	}
	args := []string{"reenter", path, "--all", "--progress=none", "--host=127.0.0.1", "--port=4000"}
	for _, amount := range w.amounts {
		args = append(args, "--amount=shop."+amount)
	}
	var sums [2]string
	for side := range sums {
		_, err := sendSQL("DROP DATABASE IF EXISTS tikv_repair; DROP DATABASE IF EXISTS shop; " +
			"CREATE DATABASE shop; USE shop; " + atT)
		start := time.Now()
		if err == nil && side == 0 {
			_, err = sendSQL("USE shop; " + sql)
			piped = time.Since(start).Seconds()
		} else if err == nil {
			ours, err = run(b.ours, args...)
		}
		if err == nil {
			sums[side], err = readShop()
		}
		if err != nil {
			return 0, ours, err
		}
	}
	if sums[0] != sums[1] {
		return 0, ours, errors.New("reenter and the client end with different rows")
	}
	return piped, ours, nil
}

// readShop returns all rows, after a check of their indexes.
func readShop() (string, error) {
	queries, err := sendSQL("SELECT CONCAT('ADMIN CHECK TABLE ', table_name, '; SELECT * FROM ', " +
		"table_name, ' ORDER BY id;') FROM information_schema.tables WHERE table_schema = 'shop' " +
		"ORDER BY 1")
	if err != nil {
		return "", err
	}
	return sendSQL("USE shop; " + queries)
}

func sendSQL(statements string) (string, error) {
	client := exec.Command("mysql", "--no-defaults", "-h127.0.0.1", "-P4000", "-uroot", "-NB")
	client.Stdin = strings.NewReader(statements)
	out, err := client.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("mysql: %w: %.300s", err, out)
	}
	return string(out), nil
}
