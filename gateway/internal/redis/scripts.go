package redis

import (
	"encoding/hex"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/gateway/internal/redis/script"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

// scriptTTL is how long the cluster keeps the text of SCRIPT LOAD. Clients load a script again after NOSCRIPT.
const scriptTTL = 30 * 24 * time.Hour

// maxReadOnlyTokenScriptBytes bounds the texts that a gateway stores for a token that may not write. Further ones stay in its cache.
const maxReadOnlyTokenScriptBytes = 4 << 20

// scriptCache holds compiled scripts by their SHA. When it is full, it drops random ones.
type scriptCache struct {
	compiling sync.Mutex // the syntax tree of a long script takes many megabytes

	mu      sync.RWMutex
	scripts map[string]*script.Script
	bytes   int
}

func newScriptCache() *scriptCache { return &scriptCache{scripts: map[string]*script.Script{}} }

// compiledBytes estimates the memory of a script.
func compiledBytes(s *script.Script) int { return 1<<10 + 48*len(s.Text) }

func (c *scriptCache) get(sha string) *script.Script {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.scripts[sha]
}

func (c *scriptCache) compile(text string) (*script.Script, error) {
	const maxBytes = 16 << 20
	sha := script.SHA(text)
	if s := c.get(sha); s != nil {
		return s, nil
	}
	c.compiling.Lock()
	defer c.compiling.Unlock()
	if s := c.get(sha); s != nil {
		return s, nil
	}
	s, err := script.Compile(text)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bytes += compiledBytes(s)
	for sha, old := range c.scripts {
		if c.bytes <= maxBytes {
			break
		}
		delete(c.scripts, sha)
		c.bytes -= compiledBytes(old)
	}
	c.scripts[sha] = s
	return s, nil
}

func (c *scriptCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.scripts, c.bytes = map[string]*script.Script{}, 0
}

// compileErrorAnswer returns the answer to a script that cannot be compiled.
func compileErrorAnswer(err error) resp.Value {
	if isLimitError(err) {
		return errorAnswer(err)
	}
	return resp.Error("ERR " + err.Error())
}

// findScript sets the script of a step that evaluates one.
func (c *conn) findScript(step *step) resp.Value {
	var err error
	switch {
	case step.evalForm == nil:
	case !step.evalForm.bySHA:
		if step.script, err = c.scripts.compile(step.args[1]); err != nil {
			return compileErrorAnswer(err)
		}
	case c.backlog.timedOut:
		return errorAnswer(errEarlierCommandTimedOut)
	default:
		if step.script, err = c.scriptBySHA(step.args[1]); err != nil {
			return errorAnswer(err)
		}
		if step.script == nil {
			return resp.Error("NOSCRIPT No matching script. Please use EVAL.")
		}
	}
	return resp.Null
}

// scriptBySHA returns the script with this SHA, or nil. If another gateway has loaded the script, the cluster has its text.
func (s *Server) scriptBySHA(sha string) (*script.Script, error) {
	sha = strings.ToLower(sha)
	if found := s.scripts.get(sha); found != nil {
		return found, nil
	}
	if len(sha) != hex.EncodedLen(20) {
		return nil, nil
	}
	ctx, cancel := s.commandContext()
	defer cancel()
	value, err := s.Client.Get(ctx, []byte(layout.ScriptsPrefix+sha))
	text := resp.Text(value.Value)
	switch {
	case kverr.CodeOf(err) == kverr.NotFound || err == nil && script.SHA(text) != sha: // a REST client can write this key too
		return nil, nil
	case err != nil:
		return nil, asReadError(err)
	}
	found, err := s.scripts.compile(text)
	if err != nil {
		return nil, kverr.New(kverr.BadRequest, err.Error())
	}
	return found, nil
}

func (c *conn) scriptCommand(call *call) resp.Value {
	args := call.args[2:]
	switch word := call.lowerArg(1); {
	case word == "load" && len(args) == 1:
		return c.loadScript(args[0], call.rights)
	case word == "exists" && len(args) > 0 && len(args) <= maxReadAheadCommands:
		flags := make([]resp.Value, len(args))
		for i, sha := range args {
			found, err := c.scriptBySHA(sha)
			if err != nil {
				return errorAnswer(err)
			}
			flags[i] = resp.BoolInt(found != nil)
		}
		return resp.Array(flags...)
	case word == "flush" && validFlushMode(args):
		if err := call.rights.Admin(); err != nil {
			return errorAnswer(c.auditAuthError(err))
		}
		if _, err := c.Client.DeletePrefix(c.ctx, []byte(layout.ScriptsPrefix), nil); err != nil {
			return errorAnswer(err)
		}
		c.scripts.clear()
		c.scriptQuotas.clear()
		return resp.OK
	}
	return unknownSubcommand(call.args)
}

func (s *Server) loadScript(text string, rights *access.Holder) resp.Value {
	compiled, err := s.scripts.compile(text)
	if err != nil {
		return compileErrorAnswer(err)
	}
	if err := s.storeScript(compiled, rights); err != nil && !isFullOrReadOnly(err) {
		return errorAnswer(asReadError(err))
	}
	return resp.Bulk(compiled.SHA)
}

// storeScript gives a script to the other gateways. If it does not, they answer NOSCRIPT, and the client loads the script there.
func (s *Server) storeScript(compiled *script.Script, rights *access.Holder) error {
	const renewAfter = 24 * time.Hour // clients load their scripts on each connection
	ctx, cancel := s.commandContext()
	defer cancel()
	key := layout.ScriptsPrefix + compiled.SHA
	switch old, err := s.Client.Get(ctx, []byte(key)); {
	case err != nil && kverr.CodeOf(err) != kverr.NotFound:
		return err
	case err == nil && resp.Text(old.Value) == compiled.Text && old.TTL > scriptTTL-renewAfter:
		return nil
	case rights.ReadOnly() && !s.scriptQuotas.tryAdd(rights.Name(), key, len(compiled.Text)):
		return nil
	}
	_, err := s.Client.Put(ctx, []byte(key), resp.Bytes(compiled.Text), client.TTL(scriptTTL))
	return err
}
