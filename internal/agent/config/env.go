// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package config

// applyEnv overrides keys from the environment. The chart sets these keys this way because older
// agents share its ConfigMap and reject keys they do not know.
func (c *Config) applyEnv(getenv func(string) string) (errs []error) {
	variables := map[string]string{
		"cni.hotPlug":         "WEFT_HOT_PLUG",
		"cni.orphanCleanup":   "WEFT_ORPHAN_CLEANUP",
		"cni.startupTaint":    "WEFT_STARTUP_TAINT",
		"cni.devicePluginDir": "WEFT_DEVICE_PLUGIN_DIR",

		"ipam.enabled":             "WEFT_IPAM",
		"ipam.order":               "WEFT_IPAM_ORDER",
		"ipam.probe":               "WEFT_IPAM_PROBE",
		"ipam.takeOverWhereabouts": "WEFT_IPAM_TAKE_OVER_WHEREABOUTS",

		"policy.enabled":        "WEFT_POLICY",
		"vmi.observedAddresses": "WEFT_VMI_OBSERVED_ADDRESSES",
	}
	for _, f := range c.fields() {
		name, ok := variables[f.Name]
		if !ok || getenv(name) == "" {
			continue
		}
		c.origins[f.Name] = "$" + name
		if err := f.setText(getenv(name)); err != nil {
			errs = append(errs, &Error{c.origins[f.Name], f.Name, err.Error()})
		}
	}
	return errs
}
