package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/tests/oracle/mariadb"
)

// dump writes the tables of a store as SQL. If MariaDB is installed, it loads them, and
// mariadb-dump writes the same rows.
func (b *runner) dump(s shape, scale float64) error {
	dir, rounds, err := b.generate(s, scale)
	if err != nil {
		return err
	}
	fmt.Printf("%s: %s\n", s.name, s.what)
	out := filepath.Join(b.dir, "dump")
	defer os.RemoveAll(out)
	var rows float64
	median := func(name string, side func() (usage, error)) (usage, error) {
		u, err := b.medianOf(func() (usage, error) {
			if err := os.RemoveAll(out); err != nil {
				return usage{}, err
			}
			return side()
		})
		if err == nil {
			fmt.Printf("  %-12s %7.2f s (%6.2f)  %9.0f rows/s  rss %4d MB\n", name, u.wall, u.cpu,
				rows/u.wall, u.Memory>>20)
		}
		return u, err
	}
	at := rounds[len(rounds)-1]
	u, err := run(b.ours, "tables", "--json", "--progress=none", "--at", at, dir)
	if err != nil {
		return err
	}
	for _, m := range regexp.MustCompile(`"rows": *(\d+)`).FindAllStringSubmatch(u.out, -1) {
		n, _ := strconv.ParseFloat(m[1], 64)
		rows += n
	}
	peer := mariadb.Installed()
	ours, err := median("dump", func() (usage, error) {
		return run(b.ours, "dump", "--format", "sql", "--progress=none", "--at", at, "-o", out, dir)
	})
	if err != nil {
		return err
	}
	b.sheet.Usage("dump", ours.Usage)
	if peer != nil {
		fmt.Printf("  no mariadb-dump to compare with: %v\n\n", peer)
		return nil
	}
	home, err := os.MkdirTemp("", "maria")
	if err != nil {
		return err
	}
	defer os.RemoveAll(home)
	server, stop, err := mariadb.Run(home)
	if err != nil {
		return err
	}
	defer stop()
	connect := strings.Join(server.Connect(), " ")
	load := exec.Command("sh", "-ec", "cat *-schema-create.sql | mariadb "+connect+
		"; cat *-schema.sql *.0*.sql | mariadb "+connect+" bench")
	load.Dir = out
	if text, err := load.CombinedOutput(); err != nil {
		return fmt.Errorf("load the tables: %w\n%s", err, text)
	}
	theirs, err := median("mariadb-dump", func() (usage, error) {
		before := server.CPU()
		u, err := run("mariadb-dump", append(server.Connect(), "--result-file="+out, "bench")...)
		u.cpu += server.CPU() - before
		return u, err
	})
	if err != nil {
		return err
	}
	fmt.Printf("  wall: mariadb-dump/dump %.1f  processor: %.1f, with the server\n\n",
		theirs.wall/ours.wall, theirs.cpu/ours.cpu)
	return nil
}
