package render

import (
	"fmt"
	"time"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/repair"
)

// Forecast returns the first line that recover prints: how long it will read, and how much time
// --quick would save. f.All is the estimated time without that flag, and f.Quick with it. The
// result is "" if reading all data takes at most a minute.
func Forecast(f repair.Forecast) string {
	if f.All <= time.Minute {
		return ""
	}
	saves := "little here"
	if saved := f.All - f.Quick; saved > f.All/10 {
		saves = humanize.RoughDuration(saved)
	}
	return fmt.Sprintf("Reading all %s takes %s at %s/s. --quick saves %s: it skips old "+
		"data, and misses damage and inconsistent replicas there.", size(f.Bytes),
		humanize.RoughDuration(f.All), size(int64(float64(f.Bytes)/f.All.Seconds())), saves)
}
