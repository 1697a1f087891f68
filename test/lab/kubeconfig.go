// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"
)

func writeKubeconfig(path, server string, tls rest.TLSClientConfig) error {
	content, err := kubeconfig(server, tls)
	if err != nil {
		return err
	}
	return writeFile(path, content)
}

func kubeconfig(server string, tls rest.TLSClientConfig) ([]byte, error) {
	return kubeconfigOf(server, tls.CAData, &api.AuthInfo{ClientCertificateData: tls.CertData, ClientKeyData: tls.KeyData})
}

func kubeconfigOf(server string, ca []byte, user *api.AuthInfo) ([]byte, error) {
	c := api.NewConfig()
	c.Clusters["lab"] = &api.Cluster{Server: server, CertificateAuthorityData: ca}
	c.AuthInfos["lab"] = user
	c.Contexts["lab"] = &api.Context{Cluster: "lab", AuthInfo: "lab"}
	c.CurrentContext = "lab"
	return clientcmd.Write(*c)
}

// readyConfig adapts config for non-resource requests such as /readyz.
func readyConfig(config *rest.Config) *rest.Config {
	config.NegotiatedSerializer = scheme.Codecs.WithoutConversion()
	return config
}
