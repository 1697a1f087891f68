// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package validate

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weftnet/weft/internal/rule"
)

var (
	// celToken matches a string, a comment, an operator of two characters, or any other visible character.
	celToken = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|//.*|&&|\|\||\.\?|\S`)

	// These match a whole condition, as conditions returns it.
	driverTest         = regexp.MustCompile(`^device\.driver==["']([^"']+)["']$`)
	reversedDriverTest = regexp.MustCompile(`^["']([^"']+)["']==device\.driver$`)
	poolTest           = regexp.MustCompile(`^device\.attributes\[["']([^"']+)["']\]\.pool==["'][^"']*["']$`)
)

// conditions splits a CEL expression into the conditions that a device must all meet, without spaces or comments.
// It returns none if the expression offers a choice, as a || b does.
func conditions(expression string) (all []string) {
	var current strings.Builder
	depth := 0
	for _, token := range celToken.FindAllString(expression, -1) {
		switch {
		case strings.HasPrefix(token, "//"):
			continue
		case token == "(" || token == "[" || token == "{":
			depth++
		case token == ")" || token == "]" || token == "}":
			depth--
		case depth > 0:
		case token == "||" || token == "?":
			return nil
		case token == "&&":
			all = append(all, current.String())
			current.Reset()
			continue
		}
		current.WriteString(token)
	}
	return append(all, current.String())
}

// onlyDriver returns the one driver to which selectors limit the devices, or "" if it cannot tell. That need not be
// the network driver.
func (c *Cluster) onlyDriver(selectors []Selector) string {
	byPool := ""
	for _, s := range selectors {
		for _, condition := range conditions(s.CEL.Expression) {
			condition = strings.Trim(condition, "()") // the patterns admit no other parentheses
			if m := driverTest.FindStringSubmatch(condition); m != nil {
				return m[1]
			}
			if m := reversedDriverTest.FindStringSubmatch(condition); m != nil {
				return m[1]
			}
			// The network driver publishes its attributes under its own name.
			if m := poolTest.FindStringSubmatch(condition); m != nil && slices.Contains(c.Drivers, m[1]) {
				byPool = m[1]
			}
		}
	}
	return byPool
}

// driversFor returns the names of the network driver under which it may serve a request.
func (c *Cluster) driversFor(r Request) []string {
	only := c.onlyDriver(c.selectors(r))
	switch {
	case only == "":
		return c.Drivers
	case slices.Contains(c.Drivers, only):
		return []string{only}
	}
	return nil
}

// checkDriverNames warns about each config entry that names a driver which serves none of the entry's requests.
// Kubernetes accepts such an entry, and every driver ignores it. Entries that concern only other drivers are not
// checked.
func (c *Cluster) checkDriverNames(claim *Claim) (found []rule.Finding) {
	isOwn := func(driver string) bool { return slices.Contains(c.Drivers, driver) }
	for i, e := range claim.Config {
		serving := c.servingDrivers(claim, e)
		mayApply := len(serving) == 0 || slices.Contains(serving, "") || slices.Contains(serving, e.Opaque.Driver)
		concernsWeft := isOwn(e.Opaque.Driver) || slices.ContainsFunc(serving, isOwn)
		if mayApply || !concernsWeft {
			continue
		}

		text := fmt.Sprintf("the parameters have no effect, because they are for the driver %q and the devices come from %s; "+
			"correct the driver's name here or in the selector", e.Opaque.Driver, strings.Join(serving, " or "))
		found = append(found, rule.MisplacedKey.At(claim.Object(), claim.field("config[%d].opaque.driver", i), text))
	}
	return found
}

// servingDrivers returns the sorted drivers of the devices to which an entry applies. "" stands for an unknown one.
func (c *Cluster) servingDrivers(claim *Claim, e Entry) (drivers []string) {
	if claim.Kind == KindClass {
		return []string{c.onlyDriver(claim.Selectors)}
	}
	for _, request := range claim.Requests {
		for _, r := range request.alternatives() {
			if r.isIn(e.Requests) {
				drivers = append(drivers, c.onlyDriver(c.selectors(r)))
			}
		}
	}
	slices.Sort(drivers)
	return slices.Compact(drivers)
}
