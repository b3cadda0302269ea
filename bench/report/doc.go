// Package report draws the result of a benchmark as one self-contained HTML page. The plots are inline SVG. The page
// needs neither scripts nor the network.
//
// This package is not part of Kring's public Go API: any release may change it.
package report
