// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package netconf

import (
	"slices"
	"strings"
	"testing"
)

// Errors name the invalid entry of a list or object.
func TestEntriesAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		`"capabilities":{"mac":true,"ips":"yes"}`:                          `capabilities: "ips" is a string, expected true or false`,
		`"capabilities":["ips"]`:                                           `capabilities: is an array, expected an object of booleans`,
		`"delegates":[{"type":"pb","name":"b","capabilities":{"ips":[]}}]`: `delegates[0].capabilities: "ips" is an array, expected true or false`,
		`"cni.dev/valid-attachments":[{"containerID":"a"},{"ifname":5}]`:   `cni.dev/valid-attachments: [1].ifname is a number, expected a string`,
		`"cni.dev/valid-attachments":["a"]`:                                `cni.dev/valid-attachments: [0] is a string, expected an object`,
		`"cni.dev/attachments":{}`:                                         `cni.dev/attachments: is an object, expected an array of objects`,
	} {
		_, _, err := Parse([]byte(`{"type":"weft-cni","name":"m",` + text + `}`))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", text, err, want)
		}
	}
	c, _, err := Parse([]byte(`{"delegates":[{"type":"pa","name":"a"}],"capabilities":{"ips":true,"mac":null},"cni.dev/valid-attachments":[{"containerID":"c","ifname":"eth0"}]}`))
	if err != nil || !c.Capabilities["ips"] || !slices.Equal(c.ValidAttachments, []ValidAttachment{{"c", "eth0"}}) {
		t.Errorf("got %+v, %v", c, err)
	}
}
