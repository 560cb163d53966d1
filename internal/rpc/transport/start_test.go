package transport

import (
	"strings"
	"testing"
)

func TestOneCommandMakesTheMissingBuilds(t *testing.T) {
	build := func(arch string) string {
		return "CGO_ENABLED=0 GOOS=linux GOARCH=" + arch + " go build -trimpath -ldflags " +
			"'-s -w -X main.version=v1' -o '/my bin/tikv-repair-linux-" + arch + "' ./cmd/tikv-repair"
	}
	for controlOS, want := range map[string]string{
		"linux":  build("arm64"),
		"darwin": build("amd64") + " && " + build("arm64"),
	} {
		next := adviseBuild(controlOS, "v1", "linux-arm64", "/my bin")
		_, got, _ := strings.Cut(next.String(), "\n")
		if strings.TrimSpace(got) != want {
			t.Errorf("on %s: %s", controlOS, got)
		}
	}
}
