// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	admissionv1 "k8s.io/api/admission/v1"

	"github.com/weftnet/weft/internal/wake"
)

// unslowedDir holds the plugins that SlowPlugin has replaced.
const unslowedDir = "/opt/cni/unslowed"

// SlowPlugin makes a CNI plugin of the node wait before each ADD and DEL, until RestorePlugin.
func (n *Node) SlowPlugin(ctx context.Context, name string, add, del time.Duration) error {
	wrapper := fmt.Sprintf("#!/bin/sh\ncase $CNI_COMMAND in ADD) /bin/sleep %g;; DEL) /bin/sleep %g;; esac\nexec %s/%s\n",
		add.Seconds(), del.Seconds(), unslowedDir, name)
	const script = `mkdir -p ` + unslowedDir + `; cd ` + pluginDir + `; [ -e ` + unslowedDir + `/$1 ] || cp $1 ` + unslowedDir + `
		printf %s "$2" >.slow; chmod 755 .slow; mv .slow $1`
	return n.run(ctx, "sh", "-ec", script, "sh", name, wrapper)
}

// RestorePlugin undoes SlowPlugin. Calls that have started still wait.
func (n *Node) RestorePlugin(ctx context.Context, name string) error {
	return n.run(ctx, "sh", "-ec", "cd "+pluginDir+"; cp "+unslowedDir+"/$1 .slow; mv .slow $1", "sh", name)
}

// slowWebhook also gets dry runs, which show that the API server has loaded it.
const slowWebhook = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: slow}
webhooks:
- name: slow.lab.example
  clientConfig: {url: %q, caBundle: %s}
  rules: [{apiGroups: ["*"], apiVersions: ["*"], resources: ["*/*"], operations: [CREATE, UPDATE, DELETE]}]
  matchConditions: [{name: cni, expression: "request.dryRun || request.userInfo.username.matches(':(weft-agent|multus)$')"}]
  admissionReviewVersions: [v1]
  sideEffects: None
  failurePolicy: Ignore
  timeoutSeconds: 30
`

// SlowWrites makes the API server delay each write of Weft's agents and of Multus, until end is called. It uses an
// admission webhook, so reads stay fast.
func (cp *ControlPlane) SlowWrites(ctx context.Context, delay time.Duration) (end func() error, err error) {
	var loaded atomic.Bool
	url, authority, stop, err := cp.Webhook(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var review admissionv1.AdmissionReview
		if err := json.NewDecoder(r.Body).Decode(&review); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		loaded.Store(true)
		if !*review.Request.DryRun {
			wake.Pause(r.Context(), delay)
		}
		review.Response = &admissionv1.AdmissionResponse{UID: review.Request.UID, Allowed: true}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(review)
	}))
	if err != nil {
		return nil, err
	}

	manifest := fmt.Sprintf(slowWebhook, url, base64.StdEncoding.EncodeToString(authority))
	if _, err := cp.Kubectl(ctx, manifest, "apply", "--validate=false", "--filename=-"); err != nil {
		return nil, errors.Join(err, stop())
	}
	end = func() error {
		_, err := cp.Kubectl(context.WithoutCancel(ctx), manifest, "delete", "--filename=-")
		return errors.Join(err, stop())
	}

	loading, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if err := poll(loading, func() error {
		if _, err := cp.Kubectl(loading, "", "create", "configmap", "slow", "--dry-run=server"); err != nil || loaded.Load() {
			return err
		}
		return errors.New("the API server has not called the webhook")
	}); err != nil {
		return nil, errors.Join(err, end())
	}
	return end, nil
}
