package lua

func tableLibrary() *Table {
	return Library{
		"getn": func(c *Call) []Value { return Values(float64(c.Length(c.tableArg(1)))) },
		"maxn": maxN, "insert": insert, "remove": remove, "concat": concat, "sort": sort, "foreach": forEach, "foreachi": forEachElement,
	}.Table()
}

func maxN(c *Call) []Value {
	highest := 0.0
	for key := range c.Fields(c.tableArg(1)) {
		if n, ok := key.(float64); ok {
			highest = max(highest, n)
		}
	}
	return Values(highest)
}

func forEach(c *Call) []Value {
	t, f := c.tableArg(1), c.functionArg(2)
	for key, value := c.next(t, nil); key != nil; key, value = c.next(t, key) {
		if result := c.invokeOne(f, key, value); result != nil {
			return Values(result)
		}
	}
	return nil
}

func forEachElement(c *Call) []Value {
	t, f := c.tableArg(1), c.functionArg(2)
	for i := range c.Length(t) {
		if result := c.invokeOne(f, float64(i+1), c.Element(t, i+1)); result != nil {
			return Values(result)
		}
	}
	return nil
}

// elementsPerStep is how many elements of an array move in the time of a step.
const elementsPerStep = 32

// shiftElements moves the elements from first to last by one position, up (1) or down (-1).
func (s *State) shiftElements(t *Table, first, last, by int) {
	if first > last {
		return
	}
	s.requireWritable(t)
	if by > 0 { // the first move can make the array grow
		s.SetElement(t, last+1, s.Element(t, last))
		last--
	}
	if min(first, first+by) >= 1 && max(last, last+by) <= len(t.array) {
		s.CountSteps((last - first) / elementsPerStep)
		copy(t.array[first-1+by:], t.array[first-1:last])
		return
	}
	for n := range last - first + 1 {
		i := first + n
		if by > 0 {
			i = last - n
		}
		s.CountSteps(1)
		s.SetElement(t, i+by, s.Element(t, i))
	}
}

func insert(c *Call) []Value {
	t := c.tableArg(1)
	last := c.Length(t)
	position := last + 1
	switch len(c.Args) {
	case 2:
	case 3:
		position = c.IntArg(2)
		c.shiftElements(t, position, last, 1)
	default:
		c.Errorf("wrong number of arguments to 'insert'")
	}
	c.SetElement(t, position, c.Arg(len(c.Args)))
	return nil
}

func remove(c *Call) []Value {
	t := c.tableArg(1)
	last := c.Length(t)
	position := c.intArgOr(2, last)
	if position < 1 || position > last {
		return nil
	}
	removed := c.Element(t, position)
	c.shiftElements(t, position+1, last, -1)
	c.SetElement(t, last, nil)
	return Values(removed)
}

func concat(c *Call) []Value {
	separator := ""
	if c.Arg(2) != nil {
		separator = c.StringArg(2)
	}
	t, first := c.tableArg(1), c.intArgOr(3, 1)
	last, size := c.intArgOr(4, c.Length(t)), 0
	textAt := func(i int) string {
		text, ok := AsString(c.Element(t, i))
		if !ok {
			c.Errorf("invalid value (%s) at index %d in table for 'concat'", TypeOf(c.Element(t, i)), i)
		}
		return text
	}
	for i := first; i <= last; i++ {
		c.CountSteps(1)
		size += len(textAt(i)) + len(separator)
	}
	c.ChargeMemory(stringBytes + size)
	joined := make([]byte, 0, size)
	for i := first; i <= last; i++ {
		if i > first {
			joined = append(joined, separator...)
		}
		joined = append(joined, textAt(i)...)
	}
	return Values(textOf(joined))
}

// sorter is a quicksort with the median of three (Sedgewick, "Algorithms"). It compares and swaps in the order of Lua 5.1,
// because that decides the order of equal elements.
type sorter struct {
	*Call
	t          *Table
	comparator *Function // nil: the operator <
}

func sort(c *Call) []Value {
	s := sorter{Call: c, t: c.tableArg(1)}
	if c.Arg(2) != nil {
		s.comparator = c.functionArg(2)
	}
	s.sort(1, c.Length(s.t))
	return nil
}

func (s sorter) sortsBefore(a, b Value) bool {
	s.CountSteps(1)
	if s.comparator == nil {
		return s.less(a, b, false)
	}
	return IsTrue(s.invokeOne(s.comparator, a, b))
}

func (s sorter) at(i int) Value { return s.Element(s.t, i) }

func (s sorter) setPair(i int, a Value, j int, b Value) {
	s.SetElement(s.t, i, a)
	s.SetElement(s.t, j, b)
}

// swapIfUnordered swaps two elements if the second belongs before the first, and reports that.
func (s sorter) swapIfUnordered(i, j int) bool {
	a, b := s.at(i), s.at(j)
	if !s.sortsBefore(b, a) {
		return false
	}
	s.setPair(i, b, j, a)
	return true
}

func (s sorter) sort(low, high int) {
	for low < high {
		s.swapIfUnordered(low, high)
		if high-low == 1 {
			return
		}
		middle := (low + high) / 2
		if !s.swapIfUnordered(low, middle) {
			s.swapIfUnordered(middle, high)
		}
		if high-low == 2 {
			return
		}
		// Only the smaller part recurses, which bounds the stack.
		if split := s.partition(low, middle, high); split-low < high-split {
			s.sort(low, split-1)
			low = split + 1
		} else {
			s.sort(split+1, high)
			high = split - 1
		}
	}
}

// partition returns the final position of the element at middle.
func (s sorter) partition(low, middle, high int) int {
	pivot := s.at(middle)
	s.setPair(middle, s.at(high-1), high-1, pivot)
	for up, down := low, high-1; ; {
		var large, small Value
		for searching := true; searching; {
			up++
			large = s.at(up)
			searching = s.sortsBefore(large, pivot)
			s.requireOrder(!searching || up <= high)
		}
		for searching := true; searching; {
			down--
			small = s.at(down)
			searching = s.sortsBefore(pivot, small)
			s.requireOrder(!searching || down >= low)
		}
		if down < up {
			s.setPair(high-1, s.at(up), up, s.at(high-1))
			return up
		}
		s.setPair(up, small, down, large)
	}
}

func (s sorter) requireOrder(ok bool) {
	if !ok {
		s.Errorf("invalid order function for sorting")
	}
}
