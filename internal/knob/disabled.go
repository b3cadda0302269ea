//go:build !sim

package knob

const enabled = false
