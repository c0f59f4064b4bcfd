import Primitives
import RecordModel

/// The positions that a negated criterion rules out, so that their entries need not be read.
///
/// As in `Candidates`, only candidates that fail pay for index rows. A few terms are followed in step with the
/// candidates. The postings of many are gathered, up to `candidatesMax`.
final class Exclusion {
    private let view: SearchView
    private let type: String
    private let window: Range<VersionPosition>
    private let descending: Bool
    private var misses = 0
    /// nil once it has ended, or was given up.
    private var probe: Probe?
    private var streamed: Intersection?
    private var gathered: [VersionPosition] = []

    /// nil if no term proves that a resource fails one of the selection's negations.
    init?(_ view: SearchView, _ selection: Selection, descending: Bool) {
        let filters = selection.criteria.flatMap { $0.opposite?.filters ?? [] }.filter(\.isExact)
        guard !filters.isEmpty else { return nil }
        (self.view, type, self.descending) = (view, selection.type, descending)
        window = selection.window.clamped(to: view.positions)
        probe = Probe(filters)
    }

    /// The positions must be asked for in order.
    func contains(_ position: VersionPosition) throws -> Bool {
        if let streamed { return try streamed.contains(position) }
        guard !gathered.isEmpty else { return false }
        try view.charge(steps: 1)
        return gathered.first(notBelow: position) == position
    }

    /// A candidate's entry was read in vain.
    func noteMiss(at position: VersionPosition) throws {
        misses += 1
        guard misses >= view.limits.missesBeforeExclusion, var open = probe.take() else { return }
        let rest = window.beyond(position, descending: descending)
        if misses == view.limits.missesBeforeExclusion,
            let terms = try open.fewTerms(view, seeksMax: Candidates.streamSeeksMax)
        {
            streamed = try Intersection(view, of: [terms], in: rest, descending: descending)
        } else if try open.advance(view, by: SearchLimits.rowsPerEntry) {
            gathered = open.positions(in: rest)
        } else {
            if open.rows <= view.limits.candidatesMax { probe = open }
            return
        }
        view.plan.note("exclusion", on: type)
    }
}

extension SearchLimits {
    /// A negation that many resources pass fills its page before this.
    fileprivate var missesBeforeExclusion: Int { max(1, probeRows / 8) }
}

extension Screen {
    /// Whether a caller may see other values for the parameter than its terms hold. A resource can then match a negation
    /// by lacking a hidden value, and must not be told apart from one that never had it.
    func mayAlter(_ parameter: Parameter) -> Bool {
        (redacts || holds != nil)
            && (parameter.isCustom || Filing.personTypes.contains(parameter.type)
                || parameter.code.hasPrefix("_"))
    }
}
