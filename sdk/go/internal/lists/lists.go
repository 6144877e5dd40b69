// Package lists has what the package slices lacks.
package lists

import "slices"

// Map applies change to each item.
func Map[A, B any](items []A, change func(A) B) []B {
	changed := make([]B, len(items))
	for at, item := range items {
		changed[at] = change(item)
	}
	return changed
}

// Filter returns a new list of the items that pass.
func Filter[A any](items []A, passes func(A) bool) []A {
	return slices.DeleteFunc(slices.Clone(items), func(item A) bool { return !passes(item) })
}

// Set has each item once.
func Set[A comparable](items []A) map[A]bool {
	set := make(map[A]bool, len(items))
	for _, item := range items {
		set[item] = true
	}
	return set
}

// Unique reports whether no item is there twice.
func Unique[A comparable](items []A) bool { return len(Set(items)) == len(items) }

// Among returns the items that others has too.
func Among[A comparable](items, others []A) []A {
	set := Set(others)
	return Filter(items, func(item A) bool { return set[item] })
}

// Without returns the items that others lacks.
func Without[A comparable](items, others []A) []A {
	set := Set(others)
	return Filter(items, func(item A) bool { return !set[item] })
}

// Within reports whether others has every item.
func Within[A comparable](items, others []A) bool { return len(Without(items, others)) == 0 }

// Rising reports whether each item is greater than the one before it.
func Rising[A any](items []A, compare func(A, A) int) bool {
	for at := 1; at < len(items); at++ {
		if compare(items[at-1], items[at]) >= 0 {
			return false
		}
	}
	return true
}
