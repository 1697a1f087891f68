// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package driver

import (
	"context"
	"errors"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// withdrawTimeout limits how long an API server outage delays the next registration. The kubelet also
// deletes an unregistered driver's slices, after 30 s.
const withdrawTimeout = 3 * time.Second

// withdraw deletes the slices of a former driver name. While they exist, the scheduler allocates
// devices that cannot be prepared.
func (d *Driver) withdraw(ctx context.Context, driver string) {
	ctx, cancel := context.WithTimeout(ctx, withdrawTimeout)
	defer cancel()
	all := d.cfg.Client.ResourceV1().ResourceSlices()
	own, err := d.slicesOf(ctx, driver)
	for _, s := range own {
		gone := all.Delete(ctx, s.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(s.UID))})
		if !apierrors.IsNotFound(gone) {
			err = errors.Join(err, gone)
		}
	}
	if (err != nil && ctx.Err() == nil) || errors.Is(ctx.Err(), context.DeadlineExceeded) {
		d.cfg.Log.WarnContext(ctx, "cannot delete the ResourceSlices of a former driver name; the kubelet will remove them", "driver", driver, "error", err)
	}
}
