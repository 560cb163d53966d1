package compat

import (
	"strings"

	"golang.org/x/mod/semver"

	"github.com/tikv-repair/tikv-repair/core/problem"
)

// CheckKnown returns a problem if a release of TiKV is newer than the rules of this tool; nil if it
// is not, or if name is no release number. source says who has that release.
//
// The rules cover the releases up to lts, and those of the line of newest up to newest. For
// example, if lts is 8.5.8, then 8.1.2 is known, 8.5.9 is a newer patch, and 8.6.0 is of a newer
// line.
func CheckKnown(name, source string) *problem.NewerRelease {
	// A build of the main branch calls itself "9.0.0-beta.2.pre" before that release.
	v, err := Parse(strings.TrimSuffix(name, ".pre"))
	if err != nil {
		return nil
	}
	last := lts
	if semver.Compare(v.majorMinor(), newest.majorMinor()) >= 0 {
		last = newest
	}
	if semver.Compare(string(v), string(last)) <= 0 {
		return nil
	}
	return &problem.NewerRelease{Source: source, Release: "TiKV " + v.String(),
		Known: last.String(), Patch: v.majorMinor() == last.majorMinor()}
}

func (v Version) majorMinor() string { return semver.MajorMinor(string(v)) }

// CheckRocksDB is CheckKnown for a version of RocksDB, such as "8.10.2". A new line of RocksDB has
// always come with a new line of TiKV. Its patches do not count.
func CheckRocksDB(version, source string) *problem.NewerRelease {
	known, line := newest.Line(), strings.TrimPrefix(semver.MajorMinor("v"+version), "v")
	if line == "" || !isOlderRocksDB(known, line) {
		return nil
	}
	return &problem.NewerRelease{Source: source, Release: "RocksDB " + version, Known: known}
}

// CheckPD is CheckKnown for the cluster-version of PD.
func CheckPD(clusterVersion string) *problem.NewerRelease {
	return CheckKnown(clusterVersion, "PD's cluster-version")
}
