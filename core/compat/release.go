// Package compat knows which releases of TiKV read which formats and accept which settings.
package compat

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/mod/semver"
)

// Version is a release of TiKV, as "v8.5.7".
type Version string

// The releases whose sources the rules of this package were compared with.
const (
	oldest Version = "v5.4.0"
	newest Version = "v9.0.0-beta.2"
	lts    Version = "v8.5.8"
)

// buildSuffix matches the date and the commit in "8.5.6-20260424-74347d1", a later build of 8.5.6.
// Parse removes them, because semver would take this for a pre-release, older than 8.5.6.
var buildSuffix = regexp.MustCompile(`(-20[0-9]{6}(-[0-9a-f]+)?)+$`)

// releasePrefix matches the text before the release number in "8.0.11-TiDB-v8.5.7" (VERSION() of
// TiDB), "Release Version: 8.5.7" (tikv-server --version) and "pingcap/tikv:v8.5.7" (an image).
var releasePrefix = regexp.MustCompile(
	`^(?i:[0-9.]+-TiDB-|Release Version:\s*|\S*(?:tikv|tidb|pd):)?[vV]?`)

// Parse reads a release number, with or without the "v", also as TiDB and TiKV print it.
func Parse(s string) (Version, error) {
	number := releasePrefix.ReplaceAllString(strings.Trim(s, " \t\r\n\"'|"), "")
	v := "v" + buildSuffix.ReplaceAllString(number, "")
	core, _, _ := strings.Cut(v, "-")
	hasThreeNumbers := strings.Count(core, ".") == 2
	hasSecondPrefix := releasePrefix.FindString(number) != ""
	if !semver.IsValid(v) || !hasThreeNumbers || hasSecondPrefix {
		return "", fmt.Errorf("%q is not a release of TiKV: write all three numbers, as 8.5.7", s)
	}
	if semver.Compare(v, string(oldest)) < 0 {
		return "", fmt.Errorf("the formats before TiKV %s are unknown", oldest)
	}
	return Version(v), nil
}

// String is the number without the "v".
func (v Version) String() string { return strings.TrimPrefix(string(v), "v") }

// minVersions lists the first releases that have a feature, ascending. The last one stands for all
// later releases, and the others only for later patches. So {"v7.5.5", "v8.4.0"} includes 7.5.6 and
// 8.5.0, but not 8.1.0.
type minVersions []Version

// includes tells whether the release v has the feature.
func (s minVersions) includes(v Version) bool {
	last := s[len(s)-1]
	return semver.Compare(string(v), string(last)) >= 0 ||
		slices.ContainsFunc(s, func(first Version) bool {
			return semver.MajorMinor(string(v)) == semver.MajorMinor(string(first)) &&
				semver.Compare(string(v), string(first)) >= 0
		})
}

func (s minVersions) String() string {
	names := make([]string, len(s))
	for i, v := range s {
		names[i] = v.String()
	}
	return strings.Join(names, " and ")
}

// rocksDBVersions are the forks of RocksDB, and the releases that begin with them (tikv/tikv
// Cargo.lock librocksdb_sys).
var rocksDBVersions = []struct {
	name  string
	since minVersions
}{{"8.10", minVersions{"v8.4.0"}}, {"6.29", minVersions{"v6.3.0"}}, {"6.4", minVersions{oldest}}}

// Line returns the version of RocksDB that a release is built with: "6.4", "6.29", "8.10".
func (v Version) Line() string {
	for _, l := range rocksDBVersions {
		if l.since.includes(v) {
			return l.name
		}
	}
	return ""
}

// HasOnlineRecovery tells whether PD's online unsafe recovery is fit for production in a release.
// Earlier ones have an experimental form, or none.
func (v Version) HasOnlineRecovery() bool { return minVersions{"v6.1.0"}.includes(v) }

// RecoversOnlineWithTiFlash tells whether the online recovery of a release ends although a region
// has a TiFlash replica. In earlier ones, that learner can hold the commit index back
// (tikv/tikv#18197, fixed by #18211).
func (v Version) RecoversOnlineWithTiFlash() bool {
	return minVersions{"v7.5.7", "v8.5.2"}.includes(v)
}

// RecoversOnlineWithMerge tells whether the online recovery of a release can roll back the merge of
// a region without a quorum (tikv/tikv#15580, fixed by #15578). In 6.5.5 and 7.4.0, that rollback
// can still time out (#15629, fixed by #15635).
func (v Version) RecoversOnlineWithMerge() bool {
	return minVersions{"v6.5.6", "v7.1.2", "v7.5.0"}.includes(v)
}
