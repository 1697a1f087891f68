// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package rest

import "context"

// An Observer learns how the reads under a context fare, whichever code makes them.
type Observer interface {
	// Listed is called for each page, with the number of objects that its list has had so far.
	Listed(resource string, objects int, last bool)
	// Ended is called at the end of each list, and after a Get that has failed.
	Ended(err error)
}

type observerKey struct{}

// WithObserver returns a context whose reads report to o. With nil, they report to none.
func WithObserver(ctx context.Context, o Observer) context.Context {
	return context.WithValue(ctx, observerKey{}, o)
}

func observerOf(ctx context.Context) Observer {
	if o, ok := ctx.Value(observerKey{}).(Observer); ok {
		return o
	}
	return noObserver{}
}

type noObserver struct{}

// Listed implements Observer.
func (noObserver) Listed(string, int, bool) {}

// Ended implements Observer.
func (noObserver) Ended(error) {}
