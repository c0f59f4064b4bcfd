/// A regular expression compiled to a nondeterministic automaton.
///
/// Matching simulates all states at once (Pike's algorithm), so it takes at most input length ×
/// program size steps and does not recurse. `.` matches line ends, as FHIRPath requires.
struct RegexProgram: Sendable {
    enum Assertion: Sendable {
        case start, end, lineStart, lineEnd, wordBoundary, notWordBoundary
    }

    /// Jumps are relative, so that a fragment can be copied for `{n,m}`.
    enum Instruction: Sendable {
        /// Consumes a scalar of the class with this index.
        case consume(Int)
        /// Continues at both offsets and prefers the first.
        case split(Int, Int)
        case jump(Int)
        /// Records the position: slots 2n and 2n + 1 delimit group n.
        case save(Int)
        case assert(Assertion)
        case match
    }

    var instructions: [Instruction] = []
    var classes: [ScalarClass] = []
    /// Includes group 0, the whole match.
    var groupCount = 1
    var groupNames: [String: Int] = [:]

    private struct State {
        var index: Int
        var slots: [Int]
    }

    /// The buffers of a search, reused by the searches of one replacement.
    private struct Search {
        let input: [UInt32]
        /// The generation in which each instruction was last reached.
        var reached: [Int]
        var generation = 0
        var pending: [State] = []
    }

    func matches(_ text: String, budget: inout StepBudget) throws(FHIRPathError) -> Bool {
        var search = try prepare(text, &budget)
        return try find(&search, from: 0, capturing: false, &budget) != nil
    }

    /// Replaces every match. `$1`, `${1}` and `${name}` insert groups; `\` escapes a character.
    func replacing(
        in text: String, with template: String, budget: inout StepBudget
    ) throws(FHIRPathError) -> String {
        try budget.charge(template.utf8.count)
        let pieces = try RegexTemplate.parse(template, for: self)
        var search = try prepare(text, &budget)
        let input = search.input
        var output: [UInt32] = []
        var (copied, position) = (0, 0)
        while position <= input.count,
            let slots = try find(&search, from: position, capturing: true, &budget)
        {
            output += input[copied..<slots[0]]
            for piece in pieces {
                let before = output.count
                switch piece {
                case .scalar(let scalar): output.append(scalar)
                case .group(let group) where slots[2 * group] >= 0:
                    output += input[slots[2 * group]..<slots[2 * group + 1]]
                case .group: break
                }
                try budget.charge(bytes: output.count - before)
                try StepBudget.checkString(bytes: output.count)
            }
            copied = slots[1]
            position = slots[1] + (slots[0] == slots[1] ? 1 : 0)
        }
        output += input[copied...]
        let result = String(decoding: output, as: UTF32.self)
        try StepBudget.checkString(bytes: result.utf8.count)
        return result
    }

    private func prepare(_ text: String, _ budget: inout StepBudget) throws(FHIRPathError) -> Search
    {
        try budget.charge(bytes: 4 * text.utf8.count + instructions.count)
        return Search(
            input: text.unicodeScalars.map(\.value),
            reached: Array(repeating: 0, count: instructions.count))
    }

    /// The slots of the leftmost match. Without `capturing`, stops at the first match found.
    private func find(
        _ search: inout Search, from start: Int, capturing: Bool, _ budget: inout StepBudget
    ) throws(FHIRPathError) -> [Int]? {
        let unset = capturing ? Array(repeating: -1, count: 2 * groupCount) : []
        var (current, next): ([State], [State]) = ([], [])
        var best: [Int]?
        search.generation += 1
        for position in start...search.input.count {
            if best == nil {
                try add(State(index: 0, slots: unset), to: &current, at: position, &search, &budget)
            } else if current.isEmpty {
                break
            }
            search.generation += 1
            for state in current {
                guard case .consume(let index) = instructions[state.index] else {
                    if !capturing { return [] }
                    // The remaining states have lower priority than this match.
                    best = state.slots
                    break
                }
                guard position < search.input.count else { continue }
                try budget.charge(classes[index].cost)
                guard classes[index].contains(search.input[position]) else { continue }
                let following = State(index: state.index + 1, slots: state.slots)
                try add(following, to: &next, at: position + 1, &search, &budget)
            }
            swap(&current, &next)
            next.removeAll(keepingCapacity: true)
        }
        return best
    }

    /// Adds the `consume` and `match` states reachable from `first`, in order of priority.
    private func add(
        _ first: State, to states: inout [State], at position: Int, _ search: inout Search,
        _ budget: inout StepBudget
    ) throws(FHIRPathError) {
        search.pending.append(first)
        while var state = search.pending.popLast() {
            follow: while search.reached[state.index] != search.generation {
                search.reached[state.index] = search.generation
                try budget.charge()
                switch instructions[state.index] {
                case .jump(let offset): state.index += offset
                case .split(let preferred, let other):
                    search.pending.append(State(index: state.index + other, slots: state.slots))
                    state.index += preferred
                case .save(let slot):
                    if !state.slots.isEmpty { state.slots[slot] = position }
                    state.index += 1
                case .assert(let assertion):
                    guard Self.holds(assertion, in: search.input, at: position) else {
                        break follow
                    }
                    state.index += 1
                case .consume, .match:
                    states.append(state)
                    break follow
                }
            }
        }
    }

    private static func holds(_ assertion: Assertion, in input: [UInt32], at index: Int) -> Bool {
        func isWord(_ index: Int) -> Bool {
            input.indices.contains(index) && input[index] < 128 && UInt8(input[index]).isWord
        }
        return switch assertion {
        case .start: index == 0
        case .end: index == input.count
        case .lineStart: index == 0 || input[index - 1] == 10
        case .lineEnd: index == input.count || input[index] == 10
        case .wordBoundary: isWord(index - 1) != isWord(index)
        case .notWordBoundary: isWord(index - 1) == isWord(index)
        }
    }
}
