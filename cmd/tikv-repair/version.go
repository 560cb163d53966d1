package main

import (
	"regexp"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
)

func (a *app) versionCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if a.JSON {
				return a.PrintJSON(struct {
					Version string `json:"version"`
					Commit  string `json:"commit"`
					Go      string `json:"go"`
				}{version, revision, runtime.Version()})
			}
			var d term.Doc
			d.Line("tikv-repair %s", version)
			d.Line("commit %s", revision)
			d.Line("%s", runtime.Version())
			return a.PrintDoc(&d)
		},
	}
}

// pseudoVersion matches the version that Go gives to a commit without a tag.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})(\+dirty)?$`)

// findRevision returns the commit that Go has noted in a binary; "" if it has noted none.
func findRevision(info *debug.BuildInfo) string {
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			return s.Value
		}
	}
	if found := pseudoVersion.FindStringSubmatch(info.Main.Version); found != nil {
		return found[1]
	}
	return ""
}
