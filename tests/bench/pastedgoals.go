package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/tests/bench/gate"
)

// This file has the tables and the goals of the shape "pasted".

const (
	// mostOldRead is the percentage of the old rows that the commands of a lost site may read.
	mostOldRead = 2
	// mostSlowdown bounds the time of a lost site, for ten times the old rows.
	mostSlowdown = 1.5
	// mostPasses bounds the reads of a repair with a T, and without --quick.
	mostPasses = 1.1
)

const (
	hostsHead = "| outage | old rows, GB | command | seconds | host | processor, s | MiB " +
		"| read, MB | from the disk, MB | written, MB |\n|---|---|---|---|---|---|---|---|---|---|\n"
	routesHead = "| outage | old rows, GB | repair | seconds | passes | MiB |\n" +
		"|---|---|---|---|---|---|\n"
)

func (r route) String() string { return r.name + ", " + r.choice.name }

func (r route) gigabytes() float64 { return float64(r.megabytes) / 1000 }

func (r route) nameAndSize() string { return fmt.Sprintf("%s, %g GB", r, r.gigabytes()) }

func (r route) repair() typed { return r.commands[len(r.commands)-2] }

func (r route) seconds() (sum float64) {
	for _, c := range r.commands {
		sum += c.seconds
	}
	return sum
}

// passes returns the bytes that the busiest host reads for some commands, as a multiple of its
// store.
func (r route) passes(commands ...typed) float64 {
	return float64(busiest(commands, func(c cost) int64 { return c.Read })) / float64(r.storeBytes)
}

// busiest returns the highest sum that one host has in some commands.
func busiest(commands []typed, bytes func(cost) int64) (most int64) {
	sums := map[string]int64{}
	for _, c := range commands {
		for _, h := range c.costs {
			sums[h.Host] += bytes(h)
			most = max(most, sums[h.Host])
		}
	}
	return most
}

// title names a command, and the flags that decide how much it reads.
func (c typed) title() string {
	title := c.args[0]
	for _, flag := range []string{"--quick", "--to-ts"} {
		if slices.Contains(c.args, flag) {
			title += " " + flag
		}
	}
	return "`" + title + "`"
}

func (b *runner) reportRoute(r route) {
	var memory int64
	for _, c := range r.commands {
		lead := fmt.Sprintf("%s | %g | %s | %.2f", r, r.gigabytes(), c.title(), c.seconds)
		for _, h := range c.costs {
			b.table(pasted.name+": each command and host", hostsHead).add(
				"| %s | %s | %.2f | %d | %.1f | %.1f | %.1f |", lead, h.Host, h.CPU, h.RSS>>20,
				float64(h.Read)/1e6, float64(h.FromDisk)/1e6, float64(h.Written)/1e6)
			lead, memory = strings.Repeat("| ", 3), max(memory, h.RSS)
		}
	}
	b.sheet.Usage(r.nameAndSize()+", busiest host", gate.Usage{Memory: memory,
		Read:    busiest(r.commands, func(c cost) int64 { return c.Read }),
		Written: busiest(r.commands, func(c cost) int64 { return c.Written })})
	b.table(pasted.name+": entire paths", routesHead).add("| %s | %g | %s | %.1f | %.3f | %d |", r,
		r.gigabytes(), r.repair().title(), r.seconds(), r.passes(r.commands...), memory>>20)
}

func (b *runner) noteGoals(all []route) {
	for _, r := range all {
		name := r.nameAndSize()
		switch {
		case r.choice.readsAll:
			b.sheet.Goal(name+": passes of the repair", r.passes(r.repair()),
				gate.AtMost(mostPasses))
		case r.isLostSite():
			b.sheet.Goal(name+": % of the old rows read", 100*r.oldShare, gate.AtMost(mostOldRead))
			for _, small := range all {
				if small.String() == r.String() && grownBy*small.megabytes == r.megabytes {
					b.sheet.TimeGoal(name+": growth of the time with the old rows",
						r.seconds()/small.seconds(), gate.AtMost(mostSlowdown))
				}
			}
		}
	}
}
