package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
)

// The shape "regions" shows what the regions cost a host, with the default --memory: those of the
// rest of its cluster, and very many of its own.

var regionsShape = shape{name: "regions"}

// regionsCase is a lost site. Each surviving store is on a host of its own. If there is only one,
// that is the control host, which then also holds the reports and the plan.
type regionsCase struct {
	name, what string // name is that for generateInChild
	size       int
	// stores is the number of stores before the outage. The ids 1, 4, 7 and so on have survived.
	stores   int
	commands []string
}

const (
	fleetCase       = "fleet"
	zones           = 3
	replicasOfFleet = 6000 // on each store
)

func fleetOf(stores int) regionsCase {
	return regionsCase{fleetCase, fmt.Sprintf("6,000 replicas among %d stores", stores), stores,
		stores, []string{"recover --yes", "check --quick", "status"}}
}

var regionsCases = []regionsCase{fleetOf(6), fleetOf(51),
	{"many", "a rewind of 100,000 regions", 100_000, zones,
		[]string{"recover --yes --to-ts consistent"}}}

const regionsHead = "| case | command | busiest host: processor, s | MiB | written, MB | " +
	"control host: processor, s | MiB |\n|---|---|---|---|---|---|---|\n"

// regions measures the cases. No host should take more than the default --memory.
func (b *runner) regions(s shape, _ float64) error {
	out := b.table(s.name, regionsHead)
	t := terminal{program: b.ours, self: b.self, home: filepath.Join(b.dir, "work")}
	defer os.RemoveAll(t.home)
	for _, c := range regionsCases {
		if only := os.Getenv("BENCH_OUTAGE"); only != "" &&
			!slices.Contains(strings.Split(only, ","), fmt.Sprint(c.name, "-", c.size)) {
			continue
		}
		dir, err := b.generateInChild(c.name, c.size)
		if err != nil {
			return err
		}
		if err := clone(dir, t.home); err != nil {
			return err
		}
		for _, command := range c.commands {
			control, host, err := c.run(t, command)
			if err != nil {
				return err
			}
			out.add("| %s | `%s` | %.1f | %d | %.0f | %.1f | %d |", c.what, command, host.CPU,
				host.RSS>>20, float64(host.Written)/1e6, control.CPU, control.RSS>>20)
			name := fmt.Sprintf("%s-%d, %s", c.name, c.size, command)
			b.sheet.Usage(name+", control host", control.usage())
			b.sheet.Usage(name+", busiest host", host.usage())
			b.sheet.MemoryGoal(name+", busiest host", host.RSS, defaultMemory)
		}
	}
	return nil
}

// run returns the cost of the control host, and the highest costs of the other hosts.
func (c regionsCase) run(t terminal, command string) (control, host cost, _ error) {
	args, lost := append(strings.Fields(command), "--progress=none"), []string(nil)
	for id := 1; id <= c.stores; id++ {
		switch name := strconv.Itoa(id); {
		case id%zones != 1:
			lost = append(lost, name)
		case c.stores == zones:
			args = append(args, name)
		default:
			args = append(args, hostOf(id)+":"+filepath.Join(t.home, name))
		}
	}
	if args[0] == "recover" {
		args = append(args, "--failed-stores", strings.Join(lost, ","), "--safe-point",
			safePoint.String())
	}
	done, err := t.run(args, func(string) {})
	if err != nil || done.status != 0 {
		return control, host, cmp.Or(err, fmt.Errorf("%s exits with status %d:\n%s", command,
			done.status, done.screen))
	}
	for _, h := range done.costs[min(1, len(done.costs)-1):] {
		host = cost{CPU: max(host.CPU, h.CPU), RSS: max(host.RSS, h.RSS),
			Read: max(host.Read, h.Read), Written: max(host.Written, h.Written)}
	}
	return done.costs[0], host, nil
}

// writeFleet writes the stores of the first zone. Each region has one row, and a replica in each
// zone. A tenth of the regions had an update just before the outage.
func writeFleet(load string, stores int, dir string) error {
	perZone := stores / zones
	l := layout{regions: perZone * replicasOfFleet}
	regions := l.split(0)
	for i, r := range regions {
		for zone := range zones {
			r.Peers = append(r.Peers, &metapb.Peer{Id: r.Id + uint64(1+zone),
				StoreId: uint64(1 + zone + zones*((i+zone*(i/perZone))%perZone))})
		}
		if i%10 == 1 {
			at := ago(time.Duration(i%30_000) * time.Millisecond)
			r.append(at, commitRow(l.row(i-1, 0), at, shortValue()))
		}
	}
	for first := range perZone {
		s := storeAfterOutage{id: uint64(1 + zones*first)}
		var rows []writes
		for i := first; i < len(regions); i += perZone {
			s.regions = append(s.regions, regions[i])
			if i == 0 {
				rows = slices.AppendSeq(rows, oldSchema(1))
			} else {
				rows = append(rows, commitRow(l.row(i-1, 0), longAgo, shortValue()))
			}
		}
		s.compacted = slices.Values(rows)
		if err := s.write(load, dir); err != nil {
			return err
		}
	}
	return nil
}
