package dashboard

import (
	"encoding/hex"
	"fmt"
	"math"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

type vector [3]float64

func (v vector) times(rows [3]vector) (product vector) {
	for i, row := range rows {
		product[i] = row[0]*v[0] + row[1]*v[1] + row[2]*v[2]
	}
	return product
}

// linear converts a colour of six hexadecimal digits to linear light.
func linear(t *testing.T, colour string) (v vector) {
	t.Helper()
	bytes, err := hex.DecodeString(colour)
	require.NoError(t, err)
	for i, b := range bytes {
		if x := float64(b) / 255; x <= 0.04045 {
			v[i] = x / 12.92
		} else {
			v[i] = math.Pow((x+0.055)/1.055, 2.4)
		}
	}
	return v
}

func luminance(v vector) float64 { return 0.2126*v[0] + 0.7152*v[1] + 0.0722*v[2] }

// contrast returns the contrast ratio of the Web Content Accessibility Guidelines.
func contrast(a, b vector) float64 {
	x, y := luminance(a), luminance(b)
	return (max(x, y) + 0.05) / (min(x, y) + 0.05)
}

// visions are the colour-vision matrices of Machado, Oliveira and Fernandes (2009), at full severity.
var visions = map[string][3]vector{
	"normal": {{1, 0, 0}, {0, 1, 0}, {0, 0, 1}},
	"protan": {{0.152286, 1.052583, -0.204868}, {0.114503, 0.786281, 0.099216}, {-0.003882, -0.048116, 1.051998}},
	"deutan": {{0.367322, 0.860646, -0.227968}, {0.280085, 0.672501, 0.047413}, {-0.011820, 0.042940, 0.968881}},
	"tritan": {{1.255528, -0.076749, -0.178779}, {-0.078411, 0.930809, 0.147602}, {0.004733, 0.691367, 0.303900}},
}

// oklab converts linear light to a space in which distances match visible differences.
func oklab(v vector) vector {
	for i := range v {
		v[i] = min(max(v[i], 0), 1)
	}
	cones := v.times([3]vector{
		{0.4122214708, 0.5363325363, 0.0514459929}, {0.2119034982, 0.6806995451, 0.1073969566}, {0.0883024619, 0.2817188376, 0.6299787005},
	})
	for i := range cones {
		cones[i] = math.Cbrt(cones[i])
	}
	return cones.times([3]vector{
		{0.2104542553, 0.7936177850, -0.0040720468}, {1.9779984951, -2.4285922050, 0.4505937099}, {0.0259040371, 0.7827717662, -0.8086757660},
	})
}

func distance(a, b vector) float64 {
	return math.Sqrt((a[0]-b[0])*(a[0]-b[0]) + (a[1]-b[1])*(a[1]-b[1]) + (a[2]-b[2])*(a[2]-b[2]))
}

// TestNodeColoursDiffer checks that the colours of nodes stand out from panels. They must also stand out from each
// other for every kind of colour vision. None may have the hue that means failure.
func TestNodeColoursDiffer(t *testing.T) {
	const (
		minContrast = 3     // for graphics, by the same guidelines
		minDistance = 0.065 // three times the smallest visible difference
	)
	files, err := readFiles()
	require.NoError(t, err)
	colours := map[string][2]vector{}
	for _, rule := range regexp.MustCompile(`--([a-z0-9-]+): light-dark\(#([0-9a-f]{6}), #([0-9a-f]{6})\)`).FindAllStringSubmatch(string(files["theme.css"].body), -1) {
		colours[rule[1]] = [2]vector{linear(t, rule[2]), linear(t, rule[3])}
	}
	for theme, name := range []string{"light", "dark"} {
		for i := range 8 {
			one := colours[fmt.Sprintf("n%d", i)][theme]
			require.GreaterOrEqual(t, contrast(one, colours["panel"][theme]), float64(minContrast), "n%d, %s", i, name)
			own, bad := oklab(one), oklab(colours["bad"][theme])
			apart := math.Remainder(math.Atan2(own[2], own[1])-math.Atan2(bad[2], bad[1]), 2*math.Pi)
			require.Greater(t, math.Abs(apart), math.Pi/6, "n%d is red, %s", i, name)
			for j := range i {
				for vision, rows := range visions {
					other := colours[fmt.Sprintf("n%d", j)][theme]
					require.GreaterOrEqual(t, distance(oklab(one.times(rows)), oklab(other.times(rows))), minDistance, "n%d and n%d, %s, %s vision", i, j, name, vision)
				}
			}
		}
	}
}
