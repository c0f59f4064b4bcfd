import Primitives

/// The keys that a reader trusts: those that it knows offline, and those that successions connect with them
/// (docs/decisions/0046-signing-keys-have-successors.md).
package struct SignerTrust: Sendable {
    /// Known offline.
    package var signers: [Signer] { didSet { follow() } }
    /// Nothing that such a key has signed counts from this time on.
    package let distrusted: [Signer: UTCTime]
    /// `signers` and their successors.
    package private(set) var current: Set<Signer> = []
    /// Their predecessors. These count only for what a current key's signature follows.
    package private(set) var former: Set<Signer> = []
    /// Keys with several successors, of which none is followed.
    package private(set) var forked: Set<Signer> = []

    /// Each with a time at which it is known to have existed.
    private var steps: [KeySuccession.Step: UTCTime] = [:]
    private var predecessors: [Signer: Set<Signer>] = [:]

    package init(signers: [Signer], distrusted: [Signer: UTCTime] = [:]) {
        (self.signers, self.distrusted) = (signers, distrusted)
        follow()
    }

    package func isDistrusted(_ signer: Signer, at time: UTCTime) -> Bool {
        distrusted[signer].map { $0 <= time } ?? false
    }

    /// - Parameter stored: by a clock that no holder of a key controls; nil if there is none.
    /// - Returns: false if a signature is wrong. Nothing is then learned.
    package mutating func learn(_ succession: KeySuccession, stored: UTCTime?) -> Bool {
        let time = stored ?? UTCTime(microseconds: UTCTime.microsecondsMax)
        let news = succession.steps.filter { steps[$0].map { time < $0 } ?? true }
        guard news.allSatisfy({ steps[$0] != nil || $0.isAuthentic }) else { return false }
        for step in news { steps[step] = time }
        if !news.isEmpty { follow() }
        return true
    }

    /// Warnings of the distrusted keys that neither have signed something, nor are in a succession.
    package func unknownDistrusted(besides seen: some Sequence<Signer>) -> [String] {
        Set(distrusted.keys).subtracting(seen).subtracting(steps.keys.flatMap { [$0.old, $0.new] })
            .map {
                "--distrust \($0) has no effect, because that key has signed nothing here; compare it with spinectl signer list"
            }.sorted()
    }

    /// The keys that this one has replaced, directly or not.
    package func replaced(by signer: Signer) -> Set<Signer> {
        Self.reach(from: [signer], predecessors).subtracting([signer])
    }

    /// When a key was replaced on the way to a later one, by the cluster's clock.
    package func end(of old: Signer, before later: Signer) -> UTCTime? {
        let line = replaced(by: later).union([later])
        return steps.keys.filter { $0.old == old && line.contains($0.new) }.map(\.time).min()
    }

    private mutating func follow() {
        var (forward, backward): ([Signer: Set<Signer>], [Signer: Set<Signer>]) = ([:], [:])
        for (step, stored) in steps {
            if !isDistrusted(step.old, at: stored) {
                forward[step.old, default: []].insert(step.new)
            }
            if !isDistrusted(step.new, at: stored) {
                backward[step.new, default: []].insert(step.old)
            }
        }
        forked = Set(forward.filter { $0.value.count > 1 }.keys)
        current = Self.reach(from: signers, forward.filter { $0.value.count == 1 })
        former = Self.reach(from: signers, backward).subtracting(current)
        predecessors = [:]
        for step in steps.keys
        where forward[step.old]?.contains(step.new) == true || current.contains(step.new)
            || former.contains(step.new)
        {
            predecessors[step.new, default: []].insert(step.old)
        }
    }

    private static func reach(from start: [Signer], _ edges: [Signer: Set<Signer>]) -> Set<Signer> {
        var (found, open) = (Set(start), start)
        while let next = open.popLast() {
            open += (edges[next] ?? []).filter { found.insert($0).inserted }
        }
        return found
    }
}
