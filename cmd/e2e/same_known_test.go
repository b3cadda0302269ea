package e2e

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// unreleased stands for the version of this source.
const unreleased = "Unreleased"

// difference is a deliberate change of an answer. Its regular expressions select it, and an empty one matches everything.
type difference struct {
	section, words string // the part of CHANGELOG.md that names the difference
	reason         string // why it breaks no correct program

	request, was, now string // see trial.String and observed.text
	change            string // such as "answer.status: 200 → 400"
}

func (d *difference) explains(request, was, now, change string) bool {
	for _, pair := range [][2]string{{d.change, change}, {d.request, request}, {d.was, was}, {d.now, now}} {
		if !regexp.MustCompile("(?s)" + pair[0]).MatchString(pair[1]) {
			return false
		}
	}
	return true
}

// knownDifferences lists all differences from a release. Keep each entry so narrow that it hides no other change.
var knownDifferences = []difference{
	{
		section: unreleased, words: "`capacity.gateway` and each gateway's `utilization`", reason: "new fields",
		change: `(\.capacity\.(gateway|\w+\.(shared_with|waiting))|\.gateways\[\d+\]\.utilization)\b[^:]*: absent → `,
	},
	{
		section: unreleased, words: "if a gateway stopped or restarted", reason: "the release called a guess complete",
		change: `\.clients\.(unknown|\w+\.partial): absent → true`,
	},
	{
		section: unreleased, words: "Pages of other origins could run values", reason: "only browsers read the header",
		change: `header\.Cross-Origin-Resource-Policy: absent → same-origin`,
	},
	{
		section: unreleased, words: "or `replace=true` over", reason: "the release refused the new parameter",
		request: `^PUT /v1/tokens/`, was: `^answer: 400 [^\n]*unknown query parameter \\"replace\\"`,
	},
	{
		section: unreleased, words: "or `replace=true` over", reason: "the release invalidated a secret in use",
		request: `^PUT /v1/tokens/`, now: `409 [^\n]*exists, and may be in use`,
	},
	{
		section: unreleased, words: "With `return_value=true`, a `DELETE` or a `PATCH`",
		reason: "the release refused the new option",
		was:    `unknown query parameter \\"return_value\\"|return_value\\" is not a field`,
	},
	{
		section: unreleased, words: "A transaction can increment counters", reason: "the release refused the line",
		was: `^answer: 400 [^\n]*a transaction does not increment`,
	},
	{
		section: unreleased, words: "A time can replace every TTL", reason: "the release refused the new option",
		was: `unknown query parameter \\"expires\\"|expires is for put only`,
	},
	{
		section: "0.14.0", words: "a 304 has `Kring-TTL`", reason: "a cache kept the TTL of its first answer",
		now: `^answer: 304`, change: `header\.Kring-Ttl: absent → `,
	},
	{
		section: "0.14.0", words: "closes its range until it is complete", reason: "the index lists one more call",
		now: `POST /v1/restore/range`, change: `\.calls\[\d+\]: absent → `,
	},
	{
		section: "0.14.0", words: "An option with an empty value returns 400",
		reason:  "the release switched on an option that the client had not set",
		request: `^\S+ \S*=(&|\s|$)`, now: `must be true or false, or be left out`,
	},
	{
		section: "0.14.0", words: "`kring members` shows each member's version", reason: "a new field",
		change: `\.(coordinators|nodes|gateways)\[\d+\](\.report)?\.version: absent → `,
	},
	{
		section: "0.14.0", words: "or `?force=true` over REST", reason: "the release refused the new parameter",
		request: `^POST /v1/operations`, was: `^answer: 400 [^\n]*unknown query parameter \\"force\\"`,
	},
	{
		section: "0.13.0", words: "The error line of every stream has `retryable`",
		reason: "programs took a missing field for false",
		change: `\.retryable: absent → false`,
	},
	{
		section: "0.13.0", words: "the retry of its batch gets the same refusal",
		reason:  "the retry could apply the line out of order",
		request: `^POST /v1/batch.*Idempotency-Key`, change: `^repeat\.body\d*\.replayed: absent → true`,
	},
	{
		section: "0.13.0", words: "the retry of its batch gets the same refusal",
		reason:  "the retry applied a line that the first answer had refused, after later lines",
		request: `^POST /v1/batch.*Idempotency-Key`, now: `\nrepeat: .*"replayed":true,"error"`,
		change: `^repeat\.body\d*\.((code|error|outcome): absent → |failed: )`,
	},
	{
		section: "0.11.0", words: "a 412 also has each key's TTL", reason: "programs ignore fields that they do not know",
		request: `current=`, change: `keys.*\.(ttl|expires|meta|meta_base64)\b[^:]*: absent`,
	},
	{
		section: "0.10.0", words: "With `current=true`", reason: "the release refused the new parameters",
		was: `^answer: 400 [^\n]*unknown query parameter \\"(current|separator|separator_base64|skip_renewals)\\"`,
	},
	{
		section: "0.9.0", words: "A header is refused only if", reason: "the release refused the whole request",
		was: `^answer: 400 [^\n]*(would not be stored|Kring-TTL is a header|Content-Range: a value|have no effect here)`,
	},
	{
		section: "0.9.0", words: "A parameter, field, condition or `Idempotency-Key` may appear twice", reason: "the release refused it",
		was: `is given twice|_base64=?, not both|have a name twice|must be \* or a list`,
	},
	{
		section: "0.9.0", words: "A parameter, field, condition or `Idempotency-Key` may appear twice", reason: "likewise, in an answer without a body",
		request: `^HEAD .*with a repeated parameter`, was: `^answer: 400`,
	},
	{
		section: "0.9.0", words: "A line of a batch may have fields that cannot change its result", reason: "the release refused the line",
		was: `(value|expires) is for put only|by is for incr only|ttl is for put, incr|complete and keys are for|only put stores|give ttl or expires`,
	},
	{
		section: "0.9.0", words: "also succeeds if the key is gone", reason: "the key is absent, as the line asks, and no newer version is at risk",
		request: `"op":"delete"[^\n]*"version"|listing [^\n]*"op":"delete"`, was: `does not exist[^\n]*precondition_failed`,
	},
	{
		section: "0.9.0", words: "also succeeds if the key is gone", reason: "the line writes nothing, so it has no version and nothing to replay",
		request: `Idempotency-Key.*("op":"delete"[^\n]*"version"|listing [^\n]*"op":"delete")`, change: `body\d\.(version|replayed): .* → absent`,
	},
	{
		section: "0.9.0", words: "The puts of a batch store its `Kring-Meta-*`", reason: "a release either dropped the header, or refused it",
		request: `/v1/batch.*Kring-Meta-Writer`, change: `header\.Kring-Meta-Writer: absent`,
	},
	{
		section: "0.9.0", words: "New fields in REST", reason: "programs ignore fields that they do not know",
		change: `\.(report\.down|progress\.label|lost_zones|silent): absent`,
	},
	{section: "0.9.0", words: "`chosen` has the limits", reason: "programs ignore fields that they do not know", change: `\.chosen[.\w]*: absent`},
	{
		section: "0.8.0", words: "Batches and locks refuse `If-Match` and `If-None-Match`. Writes refuse `Kring-TTL`, `Content-Range`",
		reason: "the write ignored what the header asked for", now: `Kring-TTL is a header|Content-Range: a value|have no effect here|"(error|detail)":"(line \d+: )?If-\S+ must be`,
	},
	{
		section: "0.8.0", words: "A line of a batch is refused if it would ignore a field", reason: "the line did something else than it asked for",
		request: `"(expires|complete|keys|version|meta|meta_base64|content_type|content_encoding)"`,
		now:     `expires is for put only|give ttl or expires|ttl and expires differ|only put stores|complete (and keys are|is) for|have a name twice|version is for`,
	},
	{
		section: "0.8.0", words: "it is now a condition", reason: "the line changed a newer version than it named",
		request: `"version"|the listing`, now: `the current version is|has version`,
	},
	{
		section: "0.8.0", words: "it is now a condition", reason: "the line accepted an absent key for the version that it named",
		request: `"op":"(incr|check)"[^\n]*"version"`, now: `does not exist[^\n]*precondition_failed`,
	},
	{
		section: "0.8.0", words: "A transaction honours `summary=` and `quiet=`", reason: "the answer had other lines than the request asked for",
		request: `^POST /v1/batch\?(\S*atomic=true\S*(quiet|summary)=true|\S*(quiet|summary)=true\S*atomic=true)`, change: `^(answer|repeat)\.body`,
	},
	{
		section: "0.8.0", words: "`complete` or `keys` beside other fields", reason: "the release skipped an operation without an answer",
		request: `"complete":true,[^\n]*"(key|prefix)"`, now: `bad_request`,
	},
	{section: "0.8.0", words: "`GET /writablez`", reason: "a new route", request: `^GET /(writablez|\?|\n)`},
	{section: "0.8.0", words: "`kring groups` without arguments", reason: "it was an error", request: `^kring groups$`},
	{section: "0.8.0", words: "The gateway names the state of a node (`label`", reason: "a new field", change: `\.label: absent`},
	// The list begins after 0.7.0. Of the earlier changes, it knows only that additions are harmless.
	{section: "0.7.0", words: "### Added", reason: "a new field or header", change: `: absent → `, was: `^answer: (2|3|exit 0)`, now: `^answer: (2|3|exit 0)`},
	{
		section: "0.7.0", words: "### Added", reason: "a new route, parameter, field or command",
		was: `no_route|method_not_allowed|unknown query parameter|is not a field|op is \\"|^answer: exit 2`,
	},
	{
		section: "0.14.0", words: "how full each node is", reason: "new fields",
		change: `\.(capacity|utilization)\b[^:]*: absent → `,
	},
	{
		section: "0.14.0", words: "Previews show the load", reason: "one more note",
		now:    `the busiest node would then need|the load of .* is not known`,
		change: `\.notes\[\d+\]: absent → `,
	},
}

// differencesBetween returns the known differences of the sections after one release, up to another one.
func differencesBetween(t *testing.T, from, upTo string) []difference {
	var sections []string
	for _, r := range releases(t) {
		sections = append(sections, r.name)
	}
	sections = append(sections, unreleased)
	sections = sections[slices.Index(sections, from)+1 : slices.Index(sections, upTo)+1]
	return slices.DeleteFunc(slices.Clone(knownDifferences), func(d difference) bool { return !slices.Contains(sections, d.section) })
}

func TestChangelogNamesTheKnownDifferences(t *testing.T) {
	text, err := os.ReadFile("../../CHANGELOG.md")
	require.NoError(t, err)
	sections := map[string]string{}
	for _, section := range strings.Split(string(text), "\n## ")[1:] {
		words := strings.Fields(section)
		sections[words[0]] = strings.Join(words, " ")
	}
	sections[unreleased] = sections[currentVersion(t)]
	for _, d := range knownDifferences {
		require.True(t, d.words != "" && strings.Contains(sections[d.section], d.words), "the section %s lacks %q", d.section, d.words)
		require.NotEmpty(t, d.reason, d.words)
		require.NotEmpty(t, d.request+d.was+d.now+d.change, "%q would explain everything", d.words)
	}
}

func TestComparisonFindsEachChange(t *testing.T) {
	answer := func(status, header, body string) *observed {
		o := &observed{fields: map[string]string{"answer.status": status}}
		o.add("answer.header.Allow", header, true)
		o.addBody("answer.body", []byte(body), true)
		return o
	}
	was := answer("200", "GET", `{"key":"a","version":1}`)
	for now, found := range map[*observed]bool{
		answer("200", "GET", `{"version":7,"key":"a"}`):           false,
		answer("200", "GET", `{"key":"a","version":1,"known":1}`): false,
		answer("400", "GET", `{"key":"a","version":1}`):           true,
		answer("200", "PUT", `{"key":"a","version":1}`):           true,
		answer("200", "GET", `{"key":"b","version":1}`):           true,
		answer("200", "GET", `{"key":"a","version":"1"}`):         true,
		answer("200", "GET", `{"key":"a"}`):                       true,
		answer("200", "GET", `{"key":"a","version":1,"new":1}`):   true,
		answer("200", "GET", `{"key":"a","version":1} {"a":1}`):   true,
	} {
		c := &comparison{known: []difference{{change: `\.known: absent`}, {request: "^PUT"}}, found: map[string][]string{}}
		c.compare("GET /", was, now)
		require.Equal(t, found, len(c.found) > 0, "%v", now.fields)
	}
}
