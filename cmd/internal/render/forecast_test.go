package render

import (
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/repair"
)

func TestForecast(t *testing.T) {
	const givesUp = ": it skips old data, and misses damage and inconsistent replicas there."
	for f, want := range map[repair.Forecast]string{
		{Bytes: 1 << 30, All: time.Minute}: "",
		{Bytes: 1500 << 30, All: 50 * time.Minute, Quick: 2 * time.Minute}: "Reading all 1.5TiB " +
			"takes about 50 min at 512MiB/s. --quick saves about 48 min" + givesUp,
		{Bytes: 9 << 30, All: 90 * time.Second, Quick: 89 * time.Second}: "Reading all 9GiB " +
			"takes about 90 s at 102.4MiB/s. --quick saves little here" + givesUp,
	} {
		if got := Forecast(f); got != want || len(got) > 160 || strings.Contains(got, "\n") {
			t.Errorf("%+v:\n%s\nwant\n%s", f, got, want)
		}
	}
}
