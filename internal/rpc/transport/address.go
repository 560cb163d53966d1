// Package transport runs this program beside a store on another host, and calls it there.
//
//	control host                       host of the stores
//	Session ─┬─ pipes of ssh HOST sh ─ relay ─┬─ Server, as the owner of its store
//	Session ─┘                                └─ Server, as the owner of its store
//
// The control host is where the operator types the command. A far end is the process that runs a
// Server. The relay is the process that starts the far ends of one host, and carries their bytes.
// Package rpc makes all calls. A session serves one directory, and speaks HTTP/2. The sessions of a
// host share one login and one copy of the program. They open no port and leave no file. If the
// link is cut, both ends notice it within 15 seconds, and the far end exits.
package transport

import (
	"regexp"
	"strings"
)

// Address is a directory on a host. Without a host, the directory is on this machine.
type Address struct {
	User, Host, Dir string
}

// addressPattern matches [USER@]HOST:DIR. No user or host starts with a dash: ssh would take it for
// an option. Neither has a character that a shell interprets.
var addressPattern = regexp.MustCompile(
	`(?s)^(?:(\w[-\w.@]*)@)?(?:(\w[-\w.]*)|\[([[:xdigit:]:.]+(?:%[-\w.]+)?)\]):(.*)$`)

// Parse reads [USER@]HOST:DIR as rsync does: an IPv6 address is in brackets, and a slash before the
// first colon makes the argument a local path.
func Parse(arg string) Address {
	m := addressPattern.FindStringSubmatch(arg)
	if m == nil {
		return Address{Dir: arg}
	}
	user, hostName, ipv6, dir := m[1], m[2], m[3], m[4]
	return Address{User: user, Host: hostName + ipv6, Dir: dir} // hostName or ipv6 is empty
}

// Remote tells whether the directory is on another host.
func (a Address) Remote() bool { return a.Host != "" }

// String returns the form that Parse reads.
func (a Address) String() string { return a.Path(a.Dir) }

// Path returns the address of another path on the same host.
func (a Address) Path(path string) string {
	if !a.Remote() {
		return path
	}
	if strings.Contains(a.Host, ":") {
		a.Host = "[" + a.Host + "]"
	}
	return a.Login() + ":" + path
}

// Login returns [USER@]HOST as ssh takes it.
func (a Address) Login() string {
	if a.User == "" {
		return a.Host
	}
	return a.User + "@" + a.Host
}

// Namer returns a function that turns DIR, and the paths below it, into HOST:DIR in a sentence.
func (a Address) Namer() func(string) string {
	const spaces = " \t\n\f\r"
	return func(s string) string {
		var out strings.Builder
		for at := range len(s) {
			if rest, found := strings.CutPrefix(s[at:], a.Dir); found {
				startsWord := at == 0 || strings.IndexByte(spaces+`"'(`, s[at-1]) >= 0
				endsName := rest == "" || strings.IndexByte(spaces+`"'),:;/`, rest[0]) >= 0
				if startsWord && endsName {
					out.WriteString(a.Path("")) // only the prefix, such as HOST:
				}
			}
			out.WriteByte(s[at])
		}
		return out.String()
	}
}
