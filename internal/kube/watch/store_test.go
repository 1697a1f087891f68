// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package watch

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

func pod(name, version, node string) *corev1.Pod {
	return &corev1.Pod{Name: name, ResourceVersion: version, Spec: corev1.PodSpec{NodeName: node}}
}

func nodeOf(p *corev1.Pod) *string { return &p.Spec.NodeName }

// Replace notifies without the lock, so it must not iterate over the map that other goroutines change.
func TestChangeDuringReplace(t *testing.T) {
	var notified []string
	var s *store[*corev1.Pod, string]
	s = newStore(Config[*corev1.Pod, string]{Trim: nodeOf, Changed: func(name types.NamespacedName, _, _ *string) {
		notified = append(notified, name.Name)
		clear(s.entries)
	}})
	if err := s.Replace([]any{pod("a", "1", ""), pod("b", "1", "")}, "1"); err != nil {
		t.Fatal(err)
	}
	if slices.Sort(notified); !slices.Equal(notified, []string{"a", "b"}) {
		t.Errorf("notified %v, want a and b", notified)
	}
}

func TestBudgetCountsExactlyTheCachedRows(t *testing.T) {
	s := newStore(Config[*corev1.Pod, string]{Trim: nodeOf, Budget: Budget[string]{
		Max:    5,
		Size:   func(row *string) int { return len(*row) },
		Shrink: func(*string) *string { return new("") },
	}})
	for _, step := range []struct {
		name string
		do   func() error
		want int
	}{
		{"a list with a row too many", func() error { return s.Replace([]any{pod("a", "1", "xxxx"), pod("b", "1", "xxxx")}, "1") }, 4},
		{"a smaller row", func() error { return s.Update(pod("a", "2", "x")) }, 1},
		{"an older version", func() error { return s.Update(pod("a", "1", "xxxx")) }, 1},
		{"a row that fits now", func() error { return s.Update(pod("b", "3", "xxxx")) }, 5},
		{"a deletion", func() error { return s.Delete(pod("b", "4", "")) }, 1},
	} {
		if err := step.do(); err != nil || s.size != step.want {
			t.Fatalf("after %s: size %d, error %v; want %d", step.name, s.size, err, step.want)
		}
	}
}

func TestObjectWithoutARowTakesNoEntry(t *testing.T) {
	s := newStore(Config[*corev1.Pod, string]{Trim: func(p *corev1.Pod) *string {
		if p.Spec.NodeName == "" {
			return nil
		}
		return &p.Spec.NodeName
	}})
	on := func(name, node string) *corev1.Pod {
		p := &corev1.Pod{Spec: corev1.PodSpec{NodeName: node}}
		p.Name = name
		return p
	}
	streamed, _ := s.Transformer()(on("streamed", ""))
	s.Replace([]any{streamed, on("listed", ""), on("a", "n1"), on("b", "n1")}, "")
	s.Add(on("added", ""))
	s.Update(on("b", ""))
	if len(s.entries) != 1 {
		t.Errorf("got %v, want only the pod a", s.entries)
	}
}
