// Package fault has the errors of Quorate. Test for one with errors.Is(err, fault.UnknownJob), or for a whole family
// with errors.Is(err, fault.UserError). errors.As gives the field, the limit and the fix.
package fault

import (
	"fmt"
	"time"
)

// Kind is the name of an error, as `quorate errors` lists it.
type Kind string

func (k Kind) Error() string { return string(k) }

// Error is an error of this SDK, of a node, or of a job.
type Error struct {
	Kind                       Kind
	Field, Message, Limit, Fix string
	// RetryAfter is how long the node asks the caller to wait.
	RetryAfter time.Duration
}

// In makes an error of this kind in a field.
func (k Kind) In(field, format string, arguments ...any) *Error {
	return &Error{Kind: k, Field: field, Message: fmt.Sprintf(format, arguments...)}
}

// WithLimit sets the limit that was broken.
func (e *Error) WithLimit(format string, arguments ...any) *Error {
	e.Limit = fmt.Sprintf(format, arguments...)
	return e
}

// WithFix sets what the user can do.
func (e *Error) WithFix(fix string) *Error {
	e.Fix = fix
	return e
}

func (e *Error) Error() string {
	line := e.Message
	if e.Field != "" {
		line = e.Field + ": " + line
	}
	if e.Limit != "" {
		line += "; limit: " + e.Limit
	}
	if e.Fix != "" {
		line += "; fix: " + e.Fix
	}
	return line
}

// Is reports whether target is the kind of this error, or one of its families.
func (e *Error) Is(target error) bool {
	for kind := e.Kind; kind != ""; kind = families[kind] {
		if target == kind {
			return true
		}
	}
	return false
}
