package browser

import (
	"bytes"
	"cmp"
	"image"
	"image/color"
	"image/gif"
	"image/png"
	"maps"
	"os"
	"slices"

	"github.com/chromedp/chromedp"
)

// Film collects pictures of a page for an animation.
type Film struct {
	page   *Page
	frames [][]byte // PNG
	delays []int    // hundredths of a second
}

// Film returns an empty animation.
func (p *Page) Film() *Film { return &Film{page: p} }

// Frame adds a picture of the window. The animation shows it for so many hundredths of a second.
func (f *Film) Frame(delay int) {
	f.page.t.Helper()
	f.frames, f.delays = append(f.frames, run(f.page, "picture", chromedp.CaptureScreenshot())), append(f.delays, delay)
}

// Save writes a GIF. Each frame has only the pixels that have changed.
func (f *Film) Save(path string) {
	t := f.page.t
	t.Helper()
	pictures := make([]image.Image, len(f.frames))
	for i, frame := range f.frames {
		var err error
		if pictures[i], err = png.Decode(bytes.NewReader(frame)); err != nil {
			t.Fatal(err)
		}
	}
	palette := paletteOf(pictures)
	opaque, unchanged := palette[:len(palette)-1], uint8(len(palette)-1)
	nearest, film := map[color.Color]uint8{}, &gif.GIF{Delay: f.delays}
	bounds := pictures[0].Bounds()
	shown := bytes.Repeat([]byte{unchanged}, bounds.Dx()*bounds.Dy())
	for _, picture := range pictures {
		frame := image.NewPaletted(bounds, palette)
		for i := range frame.Pix {
			c := picture.At(i%bounds.Dx(), i/bounds.Dx())
			index, known := nearest[c]
			if !known {
				index = uint8(opaque.Index(c))
				nearest[c] = index
			}
			frame.Pix[i] = unchanged
			if shown[i] != index {
				frame.Pix[i], shown[i] = index, index
			}
		}
		film.Image = append(film.Image, frame)
	}
	var out bytes.Buffer
	if err := gif.EncodeAll(&out, film); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, out.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
}

// paletteOf returns the most frequent colours that differ visibly, and last a transparent one. Few colours make a small file.
func paletteOf(pictures []image.Image) (palette color.Palette) {
	const most, apart, sampled = 127, 7, 7
	counts := map[color.RGBA]int{}
	for _, picture := range pictures {
		width := picture.Bounds().Dx()
		for i := 0; i < width*picture.Bounds().Dy(); i += sampled {
			r, g, b, _ := picture.At(i%width, i/width).RGBA()
			counts[color.RGBA{uint8(r >> 8), uint8(g >> 8), uint8(b >> 8), 255}]++
		}
	}
	var chosen []color.RGBA
	for _, c := range slices.SortedFunc(maps.Keys(counts), func(a, b color.RGBA) int { return cmp.Compare(counts[b], counts[a]) }) {
		least := apart + len(chosen)/6 // rare colours must differ more
		near := func(o color.RGBA) bool {
			r, g, b := int(c.R)-int(o.R), int(c.G)-int(o.G), int(c.B)-int(o.B)
			return r*r+g*g+b*b < least*least
		}
		if len(chosen) < most && !slices.ContainsFunc(chosen, near) {
			chosen, palette = append(chosen, c), append(palette, c)
		}
	}
	return append(palette, color.RGBA{})
}
