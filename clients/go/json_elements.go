package skerry

import (
	"bytes"
	"encoding/json/jsontext"
	"slices"
	"strconv"
)

// The elements of a slice have no identity, so an update recognizes them by their content and position:
//
//   - An unchanged element is recognized wherever it has moved.
//   - A changed element is recognized if it is still between the same neighbors, and resembles what it was.
//   - The others were removed or added.
//
// The result is uncertain if another reading would give an element's hidden data to a different one, or drop it.

const (
	noElement = -1
	// These limit the time for a large slice. A changed element that follows more removed ones counts as added, and a
	// result that needs more comparisons counts as uncertain.
	skippedElementsMax  = 16
	rivalComparisonsMax = 1_000_000
)

// jsonTrait is a field of an element with its value.
type jsonTrait struct{ name, value string }

type elementMatcher struct {
	stored, before, after []jsontext.Value
	hasHidden             []bool
	// origins has an index in before for each element of after, and successors is its inverse.
	origins, successors []int
	// oldTraits and newTraits have the traits of each element, and owners the only old element that has a trait.
	oldTraits, newTraits []map[string]string
	owners               map[jsonTrait]int
}

// matchElements returns the index in before, or noElement, for each element of after.
func matchElements(stored, before, after []jsontext.Value, hasHidden []bool) (origins []int, isCertain bool) {
	m := &elementMatcher{stored: stored, before: before, after: after, hasHidden: hasHidden}
	m.origins, m.successors = slices.Repeat([]int{noElement}, len(after)), slices.Repeat([]int{noElement}, len(before))
	m.matchUnchanged()
	isAppended := len(after) >= len(before) && slices.EqualFunc(before, after[:len(before)], isSameText)
	if isAppended {
		return m.origins, true
	}
	changed := m.matchChanged()
	return m.origins, !slices.Contains(hasHidden, true) || !m.hasTwinInDoubt() && !m.hasRival(changed) && !m.hasExchange(changed)
}

func isSameText(a, b jsontext.Value) bool { return bytes.Equal(a, b) }

func (m *elementMatcher) pair(i, j int) { m.origins[j], m.successors[i] = i, j }

func (m *elementMatcher) matchUnchanged() {
	unmatched := map[string][]int{}
	for i, element := range m.before {
		if len(m.before) == len(m.after) && isSameText(element, m.after[i]) {
			m.pair(i, i)
		} else {
			unmatched[string(element)] = append(unmatched[string(element)], i)
		}
	}
	for j, element := range m.after {
		if equal := unmatched[string(element)]; m.origins[j] == noElement && len(equal) > 0 {
			m.pair(equal[0], j)
			unmatched[string(element)] = equal[1:]
		}
	}
}

// matchChanged returns the indexes in after that it has matched.
func (m *elementMatcher) matchChanged() (changed []int) {
	m.owners = map[jsonTrait]int{}
	for i, element := range m.before {
		m.oldTraits = append(m.oldTraits, listTraits(element))
		for name, value := range m.oldTraits[i] {
			if _, isShared := m.owners[jsonTrait{name, value}]; isShared {
				m.owners[jsonTrait{name, value}] = noElement
			} else if !slices.Contains([]string{"null", "true", "false", "0", `""`, "[]", "{}"}, value) {
				m.owners[jsonTrait{name, value}] = i
			}
		}
	}
	next := 0
	for j, element := range m.after {
		m.newTraits = append(m.newTraits, listTraits(element))
		for i := next; m.origins[j] == noElement && i < min(len(m.before), next+skippedElementsMax) && m.successors[i] == noElement; i++ {
			if m.resembles(i, j) {
				m.pair(i, j)
				changed = append(changed, j)
			}
		}
		if m.origins[j] != noElement {
			next = m.origins[j] + 1
		}
	}
	return changed
}

func listTraits(element jsontext.Value) map[string]string {
	traits := map[string]string{}
	if element.Kind() == '[' {
		for i, value := range splitJSON(element) {
			traits[strconv.Itoa(i)] = string(value)
		}
	}
	for name, value := range parseObject(element).values {
		traits[name] = string(value)
	}
	return traits
}

// resembles says whether two objects or arrays differ in one field, or share a value that no other old element has.
func (m *elementMatcher) resembles(i, j int) bool {
	if kind := m.before[i].Kind(); kind != m.after[j].Kind() || kind != '{' && kind != '[' {
		return false
	}
	for name, value := range m.newTraits[j] {
		if owner, ok := m.owners[jsonTrait{name, value}]; ok && owner == i {
			return true
		}
	}
	return m.countDifferences(i, j) <= 1
}

func (m *elementMatcher) countDifferences(i, j int) (count int) {
	for name, value := range m.oldTraits[i] {
		if m.newTraits[j][name] != value {
			count++
		}
	}
	for name := range m.newTraits[j] {
		if m.oldTraits[i][name] == "" {
			count++
		}
	}
	return count
}

// hasTwinInDoubt says whether an element was removed or added that looks like one that stays, but is stored differently.
func (m *elementMatcher) hasTwinInDoubt() bool {
	staying := map[string][]int{}
	for i, j := range m.successors {
		if j != noElement {
			staying[string(m.before[i])] = append(staying[string(m.before[i])], i)
		}
	}
	for i, j := range m.successors {
		differs := func(twin int) bool {
			return (m.hasHidden[i] || m.hasHidden[twin]) && !isSameText(m.stored[i], m.stored[twin])
		}
		if j == noElement && slices.ContainsFunc(staying[string(m.before[i])], differs) {
			return true
		}
	}
	for j, i := range m.origins {
		if i == noElement && slices.ContainsFunc(staying[string(m.after[j])], func(twin int) bool { return m.hasHidden[twin] }) {
			return true
		}
	}
	return false
}

// hasRival says whether an element that counts as removed or added may instead be the one that was changed.
func (m *elementMatcher) hasRival(changed []int) bool {
	var added []int
	for j, i := range m.origins {
		if i == noElement {
			added = append(added, j)
		}
	}
	if removed := len(m.before) - (len(m.after) - len(added)); (removed+len(added))*len(changed) > rivalComparisonsMax {
		return true
	}
	for i, j := range m.successors {
		if j != noElement {
			continue
		}
		mayBeMoved := m.hasHidden[i] && len(m.oldTraits[i]) > 0 && len(added) > 0
		if mayBeMoved || slices.ContainsFunc(changed, func(j int) bool { return m.resembles(i, j) }) {
			return true
		}
	}
	return slices.ContainsFunc(changed, func(j int) bool {
		return slices.ContainsFunc(added, func(rival int) bool { return m.resembles(m.origins[j], rival) })
	})
}

// hasExchange says whether changed elements may have taken each other's places: one is closer to another old element
// than to its own, or they have taken each other's unique values in a cycle.
func (m *elementMatcher) hasExchange(changed []int) bool {
	takenFrom := map[int][]int{}
	for _, j := range changed {
		i := m.origins[j]
		for name, value := range m.newTraits[j] {
			owner, ok := m.owners[jsonTrait{name, value}]
			if !ok || owner == noElement || owner == i {
				continue
			}
			if _, isChanged := slices.BinarySearch(changed, m.successors[owner]); isChanged && m.countDifferences(owner, j) < m.countDifferences(i, j) {
				return true
			}
			takenFrom[i] = append(takenFrom[i], owner)
		}
	}
	isOnPath := map[int]bool{}
	var reachesCycle func(i int) bool
	reachesCycle = func(i int) bool {
		if onPath, isVisited := isOnPath[i]; isVisited {
			return onPath
		}
		isOnPath[i] = true
		defer func() { isOnPath[i] = false }()
		return slices.ContainsFunc(takenFrom[i], reachesCycle)
	}
	return slices.ContainsFunc(m.origins, reachesCycle)
}
