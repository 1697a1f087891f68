// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package migrate

import (
	"regexp"
	"strings"
)

// chain joins commands into one, which ends at the first failure. An interactive shell would run separate
// ones regardless. Only the last may have a here-document.
func chain(commands ...string) []string { return []string{strings.Join(commands, " &&\n")} }

// supportedNodes selects the nodes that cluster.Supported accepts. It names only what to leave out, so that a node
// without labels is checked too.
const supportedNodes = "kubernetes.io/os!=windows,type!=virtual-kubelet,eks.amazonaws.com/compute-type!=fargate"

// forEachNode runs a command with the name of each node that can run Weft in NODE, until it fails. It also fails
// if it finds no node. The subshell keeps exit from closing the terminal, and echo makes zsh split the names.
func forEachNode(command string) string {
	return `nodes=$(kubectl get nodes -o 'jsonpath={.items[*].metadata.name}' \
  -l '` + supportedNodes + `') &&
test -n "$nodes" &&
(for NODE in $(echo "$nodes"); do
  ` + command + ` || exit
done)`
}

func kubectl(namespace string) string { return "kubectl -n " + namespace }

var plainWord = regexp.MustCompile(`^[\w./-]+$`)

// quote makes a text one word for a POSIX shell.
func quote(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// withInput gives a command a YAML mapping as its input. No line of that can end the here-document,
// because each one is indented or has a key.
func withInput(command string, yaml []byte) string {
	return command + " <<'EOF'\n" + string(yaml) + "EOF"
}
