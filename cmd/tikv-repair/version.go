package main

import (
	"runtime"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/cmd/console"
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
			var d console.Doc
			d.Line("tikv-repair %s", version)
			d.Line("commit %s", revision)
			d.Line("%s", runtime.Version())
			return a.PrintDoc(&d)
		},
	}
}
