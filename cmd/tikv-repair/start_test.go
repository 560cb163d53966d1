package main

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/inspect/discover"
)

// The program alone prints the table of the README.
func TestStartIsREADME(t *testing.T) {
	b, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile(`(?m)^\| ([A-Z].*?) \| (.*?) \| \[page\]`).FindAllStringSubmatch(
		string(b), -1)
	scenarios := inTiup.scenarios()
	if !strings.Contains(string(b), "```sh\n"+scenarios[0].command.String()) {
		t.Errorf("the README does not begin with %q", scenarios[0].command)
	}
	if len(rows) != len(scenarios) { // the last row is about errors.md
		t.Fatalf("%d rows in the README, %d here", len(rows), len(scenarios))
	}
	for i, d := range scenarios[1:] {
		if rows[i][1] != d.situation || rows[i][2] != "`"+d.command.String()+"`" {
			t.Errorf("%q, %q is %q in the README", d.situation, d.command, rows[i][1:])
		}
	}
}

func TestStartFillsInDirectories(t *testing.T) {
	for _, c := range []struct {
		found discover.Found
		want  []string
	}{
		{discover.Found{}, []string{"check --tiup CLUSTER", "check HOST:DIR"}},
		{discover.Found{Stores: []string{"/my data"}},
			[]string{"check PD-DIR '/my data'", "check '/my data'",
				"compare DIR DIR…"}},
		{discover.Found{Stores: []string{"/a", "/b"}, PDs: []string{"/p", "/q"},
			Running: []string{"/b"}},
			[]string{"reset --to-ts T --pd /p --pd /q /a /b", "check DIR",
				"compare /a /b", "check /p /q /a /b"}},
	} {
		text := startDoc(c.found).String()
		for _, want := range c.want {
			if !strings.Contains(text, "  tikv-repair "+want+"\n") {
				t.Errorf("%+v: no %q in\n%s", c.found, want, text)
			}
		}
		if strings.Contains(text, "/b  a TiKV store, which runs: stop it first\n") !=
			(c.found.Running != nil) {
			t.Errorf("%+v: running processes\n%s", c.found, text)
		}
	}
}

// If the machine has two clusters, no command names the directories of both.
func TestStartDividesClusters(t *testing.T) {
	text := startDoc(discover.Found{Stores: []string{"/a", "/b"}, PDs: []string{"/p"},
		Clusters: []discover.Cluster{{PDs: []string{"/p"}, Stores: []string{"/a"}},
			{Stores: []string{"/b"}}}}).String()
	for _, want := range []string{"  tikv-repair check PD-DIR DIR…\n",
		"Found on this machine, cluster 1:\n/p  PD\n/a  a TiKV store\n",
		"Found on this machine, cluster 2:\n/b  a TiKV store\n"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}
