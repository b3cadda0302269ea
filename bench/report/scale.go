package report

import (
	"fmt"
	"math"
	"strconv"
)

// scale maps values to positions between 0 and 1, and determines the ticks.
type scale struct {
	minValue, maxValue float64
	isLog              bool
	tickStep           float64 // distance between ticks of a linear scale
}

// linearScale returns a scale that begins at 0 and includes the value most. Its step is 1, 2 or 5 times a power of ten.
func linearScale(most float64) scale { return linearScaleInUnit(1, most) }

// linearByteScale returns a scale like linearScale, with steps in a binary unit such as KiB, MiB or GiB.
func linearByteScale(most float64) scale {
	unit := 1.
	for most >= 1024*unit && unit < 1<<40 {
		unit *= 1024
	}
	return linearScaleInUnit(unit, most)
}

func linearScaleInUnit(unit, most float64) scale {
	if !(most > 0) || math.IsInf(most, 0) {
		return scale{maxValue: 1, tickStep: 1}
	}
	step := niceStep(most/unit) * unit
	return scale{maxValue: math.Ceil(most/step*(1-1e-9)) * step, tickStep: step}
}

// timeSteps are the usual steps of a time axis, in seconds.
var timeSteps = []float64{1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200}

// maxTimeTicks is the maximum number of steps on a time axis.
const maxTimeTicks = 10

// timeScale returns a scale of seconds from 0 to the value most, which it does not round up.
func timeScale(most float64) scale {
	most = max(most, 1)
	for _, step := range timeSteps {
		if most/step <= maxTimeTicks {
			return scale{maxValue: most, tickStep: step}
		}
	}
	return scale{maxValue: most, tickStep: niceStep(most)}
}

// logScale returns a logarithmic scale of whole decades that includes the positive values least and most.
func logScale(least, most float64) scale {
	if !(least > 0) || !(most >= least) {
		return scale{minValue: 1, maxValue: 10, isLog: true}
	}
	s := scale{minValue: math.Pow(10, math.Floor(math.Log10(least))), maxValue: math.Pow(10, math.Ceil(math.Log10(most)-1e-9)), isLog: true}
	if s.maxValue <= s.minValue {
		s.maxValue = 10 * s.minValue
	}
	return s
}

// paddedScale returns a scale that extends slightly beyond the values least and most. On a logarithmic scale, both
// must be above 0.
func paddedScale(least, most float64, log bool) scale {
	const over = 0.03
	if log {
		beyond := math.Pow(most/least, over)
		if most == least {
			beyond = 2
		}
		return scale{minValue: least / beyond, maxValue: most * beyond, isLog: true}
	}
	beyond := (most - least) * over
	if most == least {
		beyond = 1
	}
	return scale{minValue: least - beyond, maxValue: most + beyond, tickStep: niceStep(most - least + 2*beyond)}
}

// position returns the position of v, or false if the scale cannot show v.
func (s scale) position(v float64) (float64, bool) {
	if math.IsNaN(v) || math.IsInf(v, 0) || s.isLog && v <= 0 {
		return 0, false
	}
	p := (v - s.minValue) / (s.maxValue - s.minValue)
	if s.isLog {
		p = math.Log(v/s.minValue) / math.Log(s.maxValue/s.minValue)
	}
	return min(1, max(0, p)), true
}

// tick is a line of the grid. A tick without text is a minor one.
type tick struct {
	value float64
	text  string
}

const tickCount = 5

// niceStep returns 1, 2 or 5 times a power of ten, so that about tickCount steps make up span.
func niceStep(span float64) float64 {
	raw := span / tickCount
	power := math.Pow(10, math.Floor(math.Log10(raw)))
	for _, n := range []float64{1, 2, 5} {
		if raw <= n*power*(1+1e-9) {
			return n * power
		}
	}
	return 10 * power
}

func (s scale) ticks(format func(float64) string) (all []tick) {
	if !s.isLog {
		for i := 0; ; i++ {
			v := s.minValue + float64(i)*s.tickStep
			if v > s.maxValue*(1+1e-9) {
				return all
			}
			all = append(all, tick{v, format(v)})
		}
	}
	for decade := s.minValue; decade <= s.maxValue*(1+1e-9); decade *= 10 {
		all = append(all, tick{decade, format(decade)})
		for _, n := range []float64{2, 5} {
			if v := n * decade; v < s.maxValue {
				all = append(all, tick{value: v})
			}
		}
	}
	return all
}

// Formats of numbers in axes and tables.

func formatFloat(v float64) string { return strconv.FormatFloat(v, 'g', 6, 64) }

// formatCount formats a number, such as 12,345 or 12.3 M.
func formatCount(v float64) string {
	switch {
	case v >= 1e7:
		return trimTrailingZeros(fmt.Sprintf("%.1f", v/1e6)) + " M"
	case v < 10 && v != math.Trunc(v):
		return formatFloat(math.Round(v*100) / 100)
	}
	text := strconv.FormatInt(int64(math.Round(v)), 10)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// formatMicros formats a time that is given in microseconds.
func formatMicros(v float64) string {
	switch {
	case v == 0:
		return "0"
	case v < 1e3:
		return formatThreeDigits(v) + " µs"
	case v < 1e6:
		return formatThreeDigits(v/1e3) + " ms"
	}
	return formatThreeDigits(v/1e6) + " s"
}

func formatSeconds(v float64) string { return formatThreeDigits(v) + " s" }

// formatBytes formats a number of bytes with a binary unit.
func formatBytes(v float64) string {
	for _, unit := range []string{"B", "KiB", "MiB", "GiB"} {
		if v < 1024 {
			return formatThreeDigits(v) + " " + unit
		}
		v /= 1024
	}
	return formatThreeDigits(v) + " TiB"
}

// formatThreeDigits formats v with up to three digits, or with all digits before the decimal point.
func formatThreeDigits(v float64) string {
	switch {
	case v >= 100 || v == 0:
		return strconv.FormatFloat(v, 'f', 0, 64)
	case v >= 10:
		return trimTrailingZeros(strconv.FormatFloat(v, 'f', 1, 64))
	}
	return trimTrailingZeros(strconv.FormatFloat(v, 'f', 2, 64))
}

// trimTrailingZeros removes trailing zeros after a decimal point.
func trimTrailingZeros(text string) string {
	for text[len(text)-1] == '0' {
		text = text[:len(text)-1]
	}
	if text[len(text)-1] == '.' {
		text = text[:len(text)-1]
	}
	return text
}
