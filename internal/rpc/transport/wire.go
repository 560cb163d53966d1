package transport

import "github.com/tikv-repair/tikv-repair/engine/progress"

// The control host talks to a far end in HTTP. Only the control host sends requests, so a far end
// cannot call it. A call is POST /call/NAME. Its error comes after the body of the response, in an
// HTTP trailer.
const (
	pathCall      = "/call/"
	pathCancel    = "/cancel"    // cancels the one call that headerID names
	pathInterrupt = "/interrupt" // cancels the context of the entire far end
	pathProgress  = "/progress"  // streams news, as lines of JSON

	headerID       = "Call-Id"
	trailerOutcome = "Outcome" // JSON in base64
)

// outcome is the trailer of a response: the error of the handler, or nil, and the messages for the
// operator that were not sent yet.
type outcome struct {
	Error *wireError
	Notes string
}

// news is one line of /progress.
type news struct {
	Sign  *progress.Sign // the progress counters; nil while the far end waits for a call
	Work  progress.Work  // how much is done, and how much is left
	Notes string         // messages for the operator
}
