import FHIRCore
import Foundation
import JSON
import Testing

@testable import NHSRecords

@Suite struct LifeCycleTests {
    @Test func everyStateOfThreeIssuesAndTwoPharmaciesIsSafe() throws {
        let outcomes = try Explorer(issues: [3], reports: [[.dispensed], [.notDispensed]]).run()
        #expect(outcomes == ["R-0001", "R-0002", "R-0004", "R-0006", "R-0010"])
    }

    /// In a short run, `NothingWaitsTests` explores freeing with the same invariants.
    @Test(.enabled(if: ProcessInfo.processInfo.environment["SPINE_TEST_LARGE"] != nil))
    func soIsEveryStateOfTwoIssuesThatCanBeFreed() throws {
        var explorer = Explorer(issues: [2], reports: [[.dispensed], [.partial]], frees: true)
        var kinds: Set<Prescription.Step.Kind> = []
        explorer.visit = { state, _ in kinds.formUnion(state.steps.map(\.kind)) }
        _ = try explorer.run()
        #expect(kinds.isSuperset(of: [.free, .late]))
    }

    @Test(.enabled(if: ProcessInfo.processInfo.environment["SPINE_TEST_LARGE"] != nil))
    func soIsEveryStateWithPartialSuppliesAndClaimsOrTwoItems() throws {
        let whole = Explorer(
            issues: [3], reports: [[.dispensed], [.notDispensed], [.partial]], claims: true)
        let two = Explorer(
            issues: [3, 2], reports: [[.dispensed, .notDispensed], [.notDispensed, .dispensed]])
        let outcomes = try whole.run().union(two.run())
        #expect(outcomes == ["R-0001", "R-0002", "R-0003", "R-0004", "R-0006", "R-0010"])
    }

    @Test func theExplorerFindsACancellationThatOverlooksALaterIssue() {
        var explorer = Explorer(issues: [3], reports: [[.dispensed]])
        explorer.apply = { state, sent in
            let isWaiting = state.currentIssue(at: sent.time).status.isWaiting
            return try state.apply(sent).map { isWaiting ? .done : $0 }
        }
        let found = #expect(throws: Explorer.Violation.self) { try explorer.run() }
        #expect(found?.text.contains("can still supply") == true)
    }

    @Test func theManualDrawsTheTable() throws {
        let labels: [LifeCycle.Event: String] = [
            .open: "previous issue finished", .download: "release again", .giveBack: "return",
            .dispenseSome: "dispense part", .dispenseAll: "dispense all",
            .dispenseNone: "dispense nothing", .withdrawFirst: "withdraw the only",
            .withdrawLater: "withdraw the latest", .amendClaim: "amend claim",
            .freeSupplied: "free after a supply",
        ]
        let statuses = LifeCycle.Status.allCases.filter { $0 != .postDated }
        var lines: [String] = statuses.map { "\($0): \($0.rawValue) \($0.display)" }
        lines += ["[*] --> toBeDispensed: first issue", "[*] --> futureIssue: later issues"]
        for from in LifeCycle.Status.allCases {
            for to in LifeCycle.Status.allCases {
                let events: [String] = LifeCycle.Event.allCases
                    .filter { LifeCycle.table[from]?[$0] == to }.map { labels[$0] ?? "\($0)" }
                if !events.isEmpty {
                    lines.append("\(from) --> \(to): \(events.joined(separator: ", "))")
                }
            }
        }
        let diagram = "```mermaid\nstateDiagram-v2\n  \(lines.joined(separator: "\n  "))\n```"
        let root = (0..<5).reduce(URL(fileURLWithPath: #filePath)) { url, _ in
            url.deletingLastPathComponent()
        }
        let page = try String(contentsOfFile: root.path + "/docs/reference/eps.md", encoding: .utf8)
        let isDrawn = page.contains(diagram)
        #expect(isDrawn, "Replace the diagram in docs/reference/eps.md with:\n\(diagram)")
    }
}

/// Sends every message in every state that can be reached, breadth first. The invariants use only what the prescriber
/// and the pharmacies have sent and been told. An issue has at most two standing notifications.
struct Explorer {
    typealias Report = [LifeCycle.ItemStatus]

    enum Action {
        case release, download, giveBack, withdraw, claim, free
        case notify(Report, amends: Bool)
        case cancel(item: Int)
    }

    /// One issue, as its pharmacy knows it.
    struct Copy: Hashable {
        var pharmacy: String?
        /// The items that its release showed as still to be supplied.
        var items: Set<Int> = []
        var reports: [Report] = []
        var isClaimed = false
        /// The items that were not supplied when the prescriber was told that they are cancelled.
        var forbidden: Set<Int> = []

        /// The pharmacies from which it was freed, and that have not had it since.
        var former: Set<String> = []
        /// It was freed after its own pharmacy or a former one had reported a supply.
        var isEnded = false
        /// A former pharmacy has reported a supply that others did not expect.
        var isDoubtful = false

        var isFinished: Bool { isEnded || reports.last?.contains(.partial) == false }
        func canSupply(_ item: Int) -> Bool { items.contains(item) && !isFinished }
        func hasSupplied(_ item: Int) -> Bool { reports.contains { $0[item] != .notDispensed } }
    }

    struct Knowledge: Hashable {
        var copies = [Copy(), Copy(), Copy()]
        var cancelled: Set<Int> = []
        /// The server's view, so that two states which differ only there are both explored.
        var statuses: [LifeCycle.Status] = []
        var isQueued = true
    }

    struct Violation: Error { let text: String }

    /// Of each item.
    let issues: [Int]
    let reports: [Report]
    var claims = false
    var frees = false
    /// Called once for each state.
    var visit: (Prescription, Knowledge) throws -> Void = { _, _ in }
    var apply: (inout Prescription, Prescription.Received) throws -> LifeCycle.Cancellation? = {
        try $0.apply($1)
    }
    private let now: Int64 = 1_750_000_000_000
    private let id = PrescriptionClient.id(1)

    /// - Returns: the outcomes of the cancellations.
    func run() throws -> Set<String> {
        let order = PrescriptionMessage.Order(
            patient: "P", nominated: "B", course: Prescription.repeatDispensing,
            items: issues.enumerated().map { .init(id: "\($0)", issues: $1) })
        var queue = [(Prescription(order, id: id, received(.order(order), "GP")), Knowledge())]
        var (seen, outcomes, moves) = (Set<Knowledge>(), Set<String>(), moves())
        moves += issues.indices.map { (.cancel(item: $0), "GP", 0) }
        while !queue.isEmpty {
            let level = queue
            queue = []
            for (state, known) in level {
                try visit(state, known)
                for (action, sender, issue) in moves {
                    guard let sent = message(action, sender, issue, known) else { continue }
                    var (next, learnt) = (state, known)
                    let result = Result { try apply(&next, sent) }
                    do {
                        guard case .success(let outcome) = result else {
                            try require(
                                next.steps.count == state.steps.count, "a refusal changes nothing")
                            try require(
                                !isOwed(action, sender, issue, known), "the patient gets each issue"
                            )
                            continue
                        }
                        if let outcome { outcomes.insert(outcome.rawValue) }
                        if known.copies[issue].former.contains(sender), case .notify = action {
                            try learnLate(action, sender, issue, state, next, &learnt)
                        } else {
                            try learn(action, sent.message, outcome, next, &learnt)
                        }
                    } catch {
                        let path = state.steps.map { "\($0.organisation) \($0.kind) \($0.issue)" }
                        throw Violation(
                            text: "\(error): \(sender) \(action) \(issue + 1) after \(path)")
                    }
                    learnt.statuses = (1...3).map { next.issue($0, at: now).status }
                    learnt.isQueued = next.awaitedBy != nil
                    if seen.insert(learnt).inserted { queue.append((next, learnt)) }
                }
            }
        }
        print("Explored \(seen.count) states of the life cycle")
        return outcomes
    }

    private func require(_ holds: Bool, _ invariant: String) throws {
        if !holds { throw Violation(text: invariant) }
    }

    /// Whether a refusal would keep a medicine from the patient.
    private func isOwed(_ action: Action, _ sender: String, _ issue: Int, _ known: Knowledge)
        -> Bool
    {
        let copy = known.copies[issue]
        switch action {
        case .cancel, .download: return true
        case .release:
            guard let first = known.copies.prefix(issues[0]).first(where: { !$0.isFinished })
            else { return false }
            return first.pharmacy == nil && !known.cancelled.contains(0)
        case .giveBack: return copy.pharmacy == sender && copy.reports.isEmpty && !copy.isDoubtful
        case .free: return copy.pharmacy == sender && !copy.isFinished
        case .notify(let report, amends: false):
            if copy.former.contains(sender) { return report[0] == .dispensed }
            return copy.pharmacy == sender && report[0] == .dispensed && copy.canSupply(0)
                && !copy.forbidden.contains(0)
        default: return false
        }
    }

    /// Checks an accepted message.
    private func learn(
        _ action: Action, _ message: PrescriptionMessage, _ outcome: LifeCycle.Cancellation?,
        _ state: Prescription, _ known: inout Knowledge
    ) throws {
        let sender = message.organisation
        switch action {
        case .cancel(let item):
            let able: [String?] = known.copies.filter { $0.canSupply(item) }.map(\.pharmacy)
            if let first = able.first {
                try require(
                    outcome == .markedWithDispenser || outcome == .markedActive,
                    "the prescriber learns that a pharmacy can still supply the item")
                let others: [String?] = state.suppliers(concernedBy: message).dropFirst()
                    .map { $0.organisation }
                try require(
                    state.holder(concernedBy: message, at: now)?.organisation == first
                        && others == Array(able.dropFirst()), "and learns each such pharmacy")
            }
            known.cancelled.insert(item)
            for issue in 0..<3 where outcome == .done && !known.copies[issue].hasSupplied(item) {
                known.copies[issue].forbidden.insert(item)
            }
        case .release, .download:
            let step = state.steps[state.steps.count - 1]
            let (issue, items) = (
                step.issue - 1, Set(issues.indices.filter { step.items[$0].isOpen })
            )
            let copy = known.copies[issue]
            if case .release = action, copy.pharmacy == sender, !copy.isFinished { return }
            try require(copy.pharmacy == nil, "an issue is handed out once")
            try require(known.copies[..<issue].allSatisfy(\.isFinished), "issues go out in order")
            try require(
                !items.isEmpty
                    && items
                        == Set(issues.indices.filter { issue < issues[$0] }).subtracting(
                            known.cancelled),
                "a release has exactly the items that are ordered and not cancelled")
            (known.copies[issue].pharmacy, known.copies[issue].items) = (sender, items)
            try require(!copy.isDoubtful, "an issue with a reported supply is not handed out")
            known.copies[issue].former.remove(sender)
            try require(
                known.copies[issue].former.isEmpty
                    || !state.doubts(about: issue + 1, isSupplying: true).isEmpty,
                "a release warns of a pharmacy that may have supplied the issue")
        default:
            let issue = (message.issue ?? 1) - 1
            try learn(action, sender, &known.copies[issue])
            guard case .free = action, !known.copies[issue].reports.isEmpty, known.cancelled.isEmpty
            else { return }
            try require(
                state.shortfalls.contains { $0.issue == issue + 1 },
                "the prescriber learns that the rest is not supplied")
        }
    }

    /// Checks an accepted notification from a pharmacy that lost the issue.
    private func learnLate(
        _ action: Action, _ sender: String, _ issue: Int, _ before: Prescription,
        _ state: Prescription, _ known: inout Knowledge
    ) throws {
        var copy = known.copies[issue]
        let isOvertaken = copy.pharmacy != nil
        let isListed = state.lateSupplies.count > before.lateSupplies.count
        try require(
            isListed == (isOvertaken || !known.cancelled.isEmpty),
            "the prescriber learns of exactly the supplies that may be double")
        if isOvertaken {
            try require(
                state.holder(of: issue + 1)?.organisation == copy.pharmacy
                    && state.issue(issue + 1, at: now).status
                        == before.issue(issue + 1, at: now).status,
                "a late supply takes the issue from nobody")
            copy.isDoubtful = true
        } else if case .notify(let report, _) = action {
            try require(
                state.holder(of: issue + 1)?.organisation == sender, "the supplier has it again")
            (copy.pharmacy, copy.items) = (sender, [0])
            copy.former.remove(sender)
            copy.reports.append(report)
        }
        known.copies[issue] = copy
    }

    private func learn(_ action: Action, _ sender: String, _ copy: inout Copy) throws {
        try require(copy.pharmacy == sender, "only the pharmacy that released an issue acts on it")
        try require(!copy.isClaimed, "a claim is final")
        switch action {
        case .giveBack:
            try require(copy.reports.isEmpty, "a supplied issue is not returned")
            (copy.pharmacy, copy.items) = (nil, [])
        case .free:
            try require(!copy.isFinished, "only an unfinished issue is freed")
            copy.former.insert(sender)
            copy.isEnded = !copy.reports.isEmpty || copy.isDoubtful
            if !copy.isEnded { (copy.pharmacy, copy.items) = (nil, []) }
        case .withdraw:
            try require(!copy.isEnded, "an issue that was ended by freeing stays so")
            try require(copy.reports.popLast() != nil, "a withdrawal undoes a report")
        case .notify(let report, let amends):
            if amends { try learn(.withdraw, sender, &copy) }
            for item in report.indices where report[item] != .notDispensed {
                try require(
                    copy.canSupply(item), "an item is supplied once in an issue that has it")
                try require(!copy.forbidden.contains(item), "nothing new is supplied after R-0001")
            }
            copy.reports.append(report)
        default:
            try require(copy.isFinished, "only a finished issue is claimed")
            copy.isClaimed = true
        }
    }

    private func moves() -> [(Action, String, Int)] {
        var actions: [Action] = claims ? [.giveBack, .withdraw, .claim] : [.giveBack, .withdraw]
        if frees { actions.append(.free) }
        for report in reports {
            actions += [.notify(report, amends: false), .notify(report, amends: true)]
        }
        var all: [(Action, String, Int)] = [
            (.release, "A", 0), (.release, "B", 0), (.download, "B", 0),
        ]
        for action in actions {
            for issue in 0..<3 { all += [(action, "A", issue), (action, "B", issue)] }
        }
        return all
    }

    private func message(_ action: Action, _ sender: String, _ issue: Int, _ known: Knowledge)
        -> Prescription.Received?
    {
        let count = known.copies[issue].reports.count
        var sent = received(.release, sender)
        sent.message.issue = issue + 1
        switch action {
        case .release: break
        case .download:
            guard known.isQueued else { return nil }
            sent.message.prescription = nil
        case .free: sent.message.content = .free(isForced: false)
        case .giveBack: sent.message.content = .giveBack
        case .withdraw: sent.message.content = .withdraw(notification: "\(count)")
        case .claim: sent.message.content = .claim(.init(items: []))
        case .cancel(let item): sent.message.content = .cancel(item: "\(item)", reason: "0001")
        case .notify(let report, let amends):
            let number = amends ? count : count + 1
            guard number < 2 || !report.contains(.partial) else { return nil }
            let event: LifeCycle.Event =
                report.contains(.partial)
                ? .dispenseSome : report.contains(.dispensed) ? .dispenseAll : .dispenseNone
            sent.message.id = "\(number)"
            sent.message.content = .dispense(
                .init(event: event, items: report.enumerated().map { ("\($0)", $1) }),
                replaces: amends ? "\(count)" : nil)
        }
        return sent
    }

    private func received(_ content: PrescriptionMessage.Content, _ sender: String)
        -> Prescription.Received
    {
        let message = PrescriptionMessage(
            body: .null, content: content, prescription: id, organisation: sender, patient: "P")
        return .init(message, request: .init(key: "k", digest: "d", bundle: "b"), time: now)
    }
}
