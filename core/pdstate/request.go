package pdstate

import "strings"

// Request is one request to PD's HTTP API.
type Request struct {
	Method string `json:"method"`
	Path   string `json:"path"`           // below /pd/api/v1/, unless it begins with a slash
	Body   string `json:"body,omitempty"` // JSON
	// Always: the request is sent even if an earlier one of the same step was refused.
	Always bool `json:"always,omitempty"`
	// Done is a text to look for if PD refuses the request. If PD's error contains it, there was
	// nothing left to do.
	Done string `json:"done_if,omitempty"`
}

// APIPath is the common beginning of all paths of PD's HTTP API.
const APIPath = "/pd/api/v1/"

// URLPath returns the complete path.
func (r Request) URLPath() string {
	if strings.HasPrefix(r.Path, "/") {
		return r.Path
	}
	return APIPath + r.Path
}

// Before tells whether a release such as "6.1.7" is older than major.minor. An unknown release is
// not.
func Before(release string, major, minor int) bool {
	majorText, rest, _ := strings.Cut(strings.TrimPrefix(release, "v"), ".")
	minorText, _, _ := strings.Cut(rest, ".")
	itsMajor, majorOK := parseNumber(majorText)
	itsMinor, minorOK := parseNumber(minorText)
	if !majorOK || !minorOK {
		return false
	}
	if itsMajor != major {
		return itsMajor < major
	}
	return itsMinor < minor
}

func parseNumber(s string) (n int, ok bool) {
	for _, c := range s {
		if c < '0' || c > '9' || n > 1000 {
			return 0, false
		}
		n = 10*n + int(c-'0')
	}
	return n, s != ""
}
