import RecordModel

/// The steps of an online restore, from the observed state of the source's keyspaces. Each run makes a new plan.
///
/// Invariants:
/// 1. Every keyspace is out of service before any takes rows. Those of a stage are verified before any of them is
///    activated.
/// 2. Once a keyspace may serve the restored data, nothing is rolled back.
package struct OnlineRestorePlan: Sendable {
    /// Keyspaces are named by their index in `states`.
    package enum Step: Hashable, Sendable {
        case begin(Int)
        case restorePolicy
        /// All rows, whatever an earlier run has sent.
        case send(Int)
        case finish(Int)
        case activate(Int)
    }

    /// `refused` includes a damaged source.
    package enum Failure: Sendable { case refused, outcomeUnknown, other }

    package let steps: [Step]
    /// The keyspaces that serve now, and must serve again if the restore is refused.
    private let untouched: [Int]

    /// The step from which a keyspace may serve the restored data; nil if one does already.
    private let firstActivation: Int?

    /// nil if the restore is complete: an interrupted one leaves a keyspace that does not serve yet.
    ///
    /// - Parameter first: stages that open ahead of the other keyspaces, in order.
    package init?(id: String, states: [RestoreProgress], first: [[Int]] = []) {
        let own = states.map { $0.restoreID == id ? $0.phase : .none }
        if own.allSatisfy({ $0 == .active }) { return nil }
        let pending = own.indices.filter { own[$0] == .none || own[$0] == .loading }
        var steps = pending.filter { own[$0] == .none }.map(Step.begin) + [.restorePolicy]
        for stage in first + [own.indices.filter { !first.joined().contains($0) }] {
            let loaded = stage.filter(pending.contains)
            steps += loaded.map(Step.send)
            steps += loaded.map(Step.finish) + stage.map(Step.activate)
        }
        self.steps = steps
        firstActivation =
            own.contains(.active)
            ? nil : steps.firstIndex { if case .activate = $0 { true } else { false } }
        untouched = states.indices.filter { states[$0].phase == .none }
    }

    /// The keyspaces to abort. nil after an outage: the cluster stays out of service, so that clients do not mistake
    /// it for a restored one.
    package func rollback(after failure: Failure, of step: Step) -> [Int]? {
        let position = steps.firstIndex(of: step) ?? steps.count
        switch step {
        case .begin(let index):
            return untouched.filter { $0 < index || ($0 == index && failure == .outcomeUnknown) }
        case .restorePolicy, .send, .finish:
            return failure == .refused && position < firstActivation ?? 0 ? untouched : nil
        case .activate:
            let activations = steps.count { if case .activate = $0 { true } else { false } }
            return failure == .refused && position == firstActivation
                && untouched.count == activations
                ? untouched : nil
        }
    }

    /// A keyspace that serves the data of one of these restores, which can then only be finished.
    package static func firstServing(_ ids: [String], in states: [RestoreProgress]) -> Int? {
        states.firstIndex { $0.phase == .active && ids.contains($0.restoreID) }
    }
}
