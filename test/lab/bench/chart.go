// Copyright The Weft Authors.
// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"html"
	"strings"
)

// chart renders the rows marked for it as an SVG grid of bar charts, each with its own scale from zero.
func chart(rows []row) string {
	const (
		margin, width, height = 16, 420, 106 // of one bar chart
		label, longest, step  = 90, 190, 17  // of its bars
	)
	rows = where(rows, func(r row) bool { return r.Chart })

	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" font-family="sans-serif" font-size="12">
<title>Weft, Multus and whereabouts. Shorter bars are better.</title>
<rect width="100%%" height="100%%" fill="#fff"/>
`, 2*width+margin, (len(rows)+1)/2*height+margin)

	for i, r := range rows {
		x, y := margin+i%2*width, margin+12+i/2*height
		fmt.Fprintf(&b, `<text x="%d" y="%d" font-weight="bold">%s</text>`+"\n", x, y, html.EscapeString(strings.ReplaceAll(r.Name, "`", "")))
		var largest float64
		for _, who := range columns() {
			largest = max(largest, r.Values[who])
		}
		for _, who := range columns() {
			value := r.Values[who]
			if value == 0 {
				continue
			}
			color := "#9aa4af"
			if who == weft {
				color = "#0969da"
			}
			y += step
			length := int(longest * value / largest)
			fmt.Fprintf(&b, `<text x="%d" y="%d">%s</text><rect x="%d" y="%d" width="%d" height="12" fill="%s"/><text x="%d" y="%d">%s</text>`+"\n",
				x, y, who, x+label, y-10, length, color, x+label+length+6, y, r.valueText(who))
		}
	}
	return b.String() + "</svg>\n"
}
