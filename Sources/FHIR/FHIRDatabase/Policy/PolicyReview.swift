import FHIRSearch
import Primitives
import Synchronization

/// Finds the rules that one request has overridden, or would have broken if the policy were enforced. Such a request's
/// views are not screened, so its disclosures are judged before the response is sent.
package final class PolicyReview: Sendable {
    struct State {
        var judgesReads = true
        /// nil if the content has to be read.
        var disclosed: [Bytes: Filing?] = [:]
        var read: Set<RecordPolicy.Rule> = []
        var written: Set<RecordPolicy.Rule> = []
        var counted: Set<RecordPolicy.Rule> = []
    }

    private let check: PolicyCheck
    private let state = Mutex(State())

    init(_ check: PolicyCheck) {
        self.check = check
        // The screen has withheld all that a rule stands against.
        if check.caller.mode == .enforced, check.caller.rights.isEmpty { ignoreReads() }
    }

    /// For `RequestAudit.checkpoint`.
    var notes: State { state.withLock { $0 } }
    func revert(to notes: State) { state.withLock { $0 = notes } }

    /// For a service, which discloses its records by its own rules.
    package func ignoreReads() { state.withLock { $0.judgesReads = false } }

    func noteRead(_ key: Bytes, _ content: @autoclosure () -> Filing?) {
        guard state.withLock(\.judgesReads),
            check.caller.kind != .administrator || check.concerns(key, nil)
        else { return }
        let filing = content()
        // A label on a later version hides this one too.
        guard check.concerns(key, filing) || check.caller.mode == .enforced else { return }
        state.withLock { state in
            if state.disclosed[key]??.label ?? .unrestricted == .unrestricted {
                state.disclosed[key] = .some(filing)
            }
        }
    }

    func noteRead(breaking rules: Set<RecordPolicy.Rule>) {
        state.withLock { $0.read.formUnion(rules) }
    }
    func noteWrite(breaking rules: Set<RecordPolicy.Rule>) {
        state.withLock { $0.written.formUnion(rules) }
    }

    /// Whether `conclude` has anything to judge or count.
    var hasNotes: Bool {
        state.withLock { !($0.disclosed.isEmpty && $0.read.isEmpty && $0.written.isEmpty) }
    }

    /// Counts what has been noted since the last call.
    ///
    /// - Parameter db: for no caller.
    /// - Returns: the overrides.
    func conclude(in db: Database) async -> (
        read: Set<RecordPolicy.Rule>, written: Set<RecordPolicy.Rule>
    ) {
        var noted: State = state.withLock { state in
            defer { (state.disclosed, state.read, state.written) = ([:], [], []) }
            return state
        }
        let caller = check.caller
        if !noted.disclosed.isEmpty {
            let found = try? await db.withView(linearizable: false) {
                [check, disclosed = noted.disclosed] view in
                try disclosed.flatMap { key, filing -> [RecordPolicy.Rule] in
                    let latest = try view.resource(key)
                    guard let filing = filing ?? latest.map({ Filing($0.tree) }) else { return [] }
                    return RecordPolicy.rules(
                        caller.kind, .read, try check.facts(of: filing, latest: latest, in: view))
                }
            }
            noted.read.formUnion(found ?? [.unchecked])
        }
        let isEnforced = caller.mode == .enforced
        // Any right may have been used for a disclosure that could not be judged.
        let read = noted.read.filter {
            $0 == .unchecked ? !caller.rights.isEmpty : caller.mayOverride($0)
        }
        let written = noted.written.filter { isEnforced || caller.mayOverride($0) }
        let metrics = db.settings.metrics
        for rule in (isEnforced ? read : noted.read).union(noted.written)
        where state.withLock({ $0.counted.insert(rule).inserted }) {
            let counts =
                read.contains(rule) || written.contains(rule)
                ? metrics.overrides : metrics.unenforced
            counts[rule]?.add()
        }
        return (read, written)
    }
}
