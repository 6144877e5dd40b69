// Package must ends a long chain of checks at the first one that fails. A receipt has about 200 rules, and each stays
// one line that can be compared with the Python code. Only code without IO uses it, and no panic leaves the SDK.
package must

import (
	"runtime"

	"quorate/fault"
)

type failure struct{ error }

// OK ends the chain if there is an error.
func OK(err error) {
	if err != nil {
		panic(failure{err})
	}
}

// Get returns the value, or ends the chain with the error.
func Get[T any](value T, err error) T {
	OK(err)
	return value
}

// Be ends the chain with an error of this kind, unless the rule holds.
func Be(holds bool, kind fault.Kind, field, format string, arguments ...any) {
	if !holds {
		OK(kind.In(field, format, arguments...))
	}
}

// Hold is Be for evidence that does not fit together.
func Hold(holds bool, format string, arguments ...any) {
	Be(holds, fault.BadCommitment, "", format, arguments...)
}

// Try runs a chain and returns its error. A bug becomes an error too, so that hostile bytes never end the process.
func Try(chain func()) (err error) {
	defer func() {
		switch ended := recover().(type) {
		case nil:
		case failure:
			err = ended.error
		case runtime.Error:
			err = fault.QuorateError.In("", "a bug in this SDK: %v", ended).WithFix("report it")
		default:
			panic(ended)
		}
	}()
	chain()
	return nil
}
