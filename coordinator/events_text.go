package coordinator

import (
	"fmt"
	"math"
	"regexp"
	"strings"

	"google.golang.org/protobuf/proto"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// eventTextReplacer translates stored event texts into the texts that clients see. The state keeps the texts of the first
// release, so that coordinators of all releases compute the same state from one log.
var eventTextReplacer = strings.NewReplacer(
	"is heard of again", "is up again",
	"are heard of again", "are up again",
	"has come with another data directory, which takes the old one's place", "has joined with a new data directory, which replaces the old one",
	"others lead the ", "other nodes took over ",
	"more nodes lost their leads", "more nodes lost their partitions to others",
	"leads handed over in good order by", "planned handover of partitions by",
	"copies begin to join:", "copies started:",
	"in sync now:", "in sync:",
	"behind:", "out of date:",
	"given up:", "removed:",
	": goes on", ": resumed",
	"moves for drains and balance are paused", "transfers are paused, except for repair",
	"moves for drains and balance go on", "transfers are resumed",
	"partitions are to have", "each partition gets",
	"is no member any more, and its data directory is refused from now on", "was removed; the cluster refuses its data directory from now on",
	"a person has given up lost in-sync copies: go on with older ones:", "an operator dropped lost in-sync copies; these replace them:",
	"have taken over what the nodes follow", "have adopted the partition map of the nodes",
)

var startCountPattern = regexp.MustCompile(`has started for the (\d+)\. time`)

// displayText translates one text. A change of the limits of moves is stored with a number of bytes.
func displayText(text string) string {
	var each, all, rate uint64
	if _, err := fmt.Sscanf(text, "moves: %d a node and %d in the cluster at once, %d bytes a second a node", &each, &all, &rate); err != nil {
		if strings.HasPrefix(text, "others lead the ") {
			text = strings.TrimSuffix(text, " now")
		}
		return startCountPattern.ReplaceAllString(eventTextReplacer.Replace(text), "has started (start $1 with this data directory)")
	}
	return fmt.Sprintf("transfer limits: %d copies at a time for each node, %d in the cluster; %v MiB/s for each node",
		each, all, math.Round(10*float64(rate)/(1<<20))/10)
}

// withDisplayTexts returns the events as clients see them. It copies the events that it changes, because the state shares
// them.
func withDisplayTexts(events []*kringv1.Event) []*kringv1.Event {
	shown := make([]*kringv1.Event, len(events))
	for i, e := range events {
		shown[i] = e
		if text := displayText(e.GetText()); text != e.GetText() {
			shown[i] = proto.CloneOf(e)
			shown[i].Text = text
		}
	}
	return shown
}
