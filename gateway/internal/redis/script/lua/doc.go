// Package lua is an interpreter of Lua 5.1 for scripts that nobody has reviewed. docs/internals/redis.md says why Kring has its own.
//
// It computes what the reference implementation computes on x86-64, also where the manual leaves the result open: the order
// of pairs, the length of a table with holes, the order of equal elements after a sort, and the texts of errors.
//
//   - lexer.go and the parse files turn a text into a tree. scope.go resolves its names.
//   - expressions.go and statements.go are the nodes of that tree. Each node evaluates itself.
//   - state.go calls functions, raises errors, and counts steps and memory. operators.go has the metamethods.
//   - The lib_ files are the libraries base, string, table and math, without the functions that load code or reach the system.
//
// Every loop and every allocation is counted, also within a library function. A program cannot catch the end of its Budget.
// A Program and a frozen Table never change, so any number of States can share them.
package lua
