import FHIRSearch
import Foundation
import JSON
import Testing

@testable import NHSRecords

/// A prescription reaches a pharmacy, or its prescriber is told: in every state of the life cycle, whatever has happened
/// to the patient, the nomination and the pharmacies.
@Suite struct NothingWaitsTests {
    private static let isLarge = ProcessInfo.processInfo.environment["SPINE_TEST_LARGE"] != nil

    /// - Parameter share: each state meets one in so many situations, in rotation.
    /// - Returns: the causes that were listed.
    private func explore(issues: Int = 2, share: Int, rule: @escaping Oracle.Rule = Oracle.served)
        throws -> Set<PrescriptionException.Cause>
    {
        var explorer = Explorer(issues: [issues], reports: [[.dispensed], [.partial]], frees: true)
        var (causes, count) = (Set<PrescriptionException.Cause>(), 0)
        let situations = Situation.all
        explorer.visit = { state, known in
            count += 1
            for index in stride(from: count % share, to: situations.count, by: share) {
                let oracle = Oracle(state, known, situations[index], rule)
                do { causes.formUnion(try oracle.check().map(\.cause)) } catch {
                    let path = state.steps.map { "\($0.organisation) \($0.kind) \($0.issue)" }
                    throw Explorer.Violation(text: "\(error) in \(situations[index]) after \(path)")
                }
            }
        }
        _ = try explorer.run()
        return causes
    }

    @Test func anOpenIssueIsQueuedOrHeldOrListedAndHasAWayOut() throws {
        let causes = try explore(share: Self.isLarge ? 1 : 7)
        // No message leads to the first three, and the others come from the rules beyond the life cycle.
        #expect(
            Set(PrescriptionException.Cause.allCases).subtracting(causes)
                == [
                    .damaged, .recoveryHold, .blocked, .signature, .withheld, .patientMismatch,
                    .legalLimit, .overSupply, .cancelledElsewhere,
                ])
    }

    @Test(arguments: [
        PrescriptionException.Cause.nominationRemoved, .pharmacyClosed, .returned, .deceased,
    ])
    func theOracleFindsARuleThatOverlooks(cause: PrescriptionException.Cause) {
        let found = #expect(throws: Explorer.Violation.self) {
            try explore(share: 1) { Oracle.served($0, $1).filter { $0.cause != cause } }
        }
        #expect(found?.text.contains("nobody is told") == true)
    }

    @Test func theOracleFindsARuleThatOverlooksANewNomination() {
        let found = #expect(throws: Explorer.Violation.self) {
            try explore(share: 1) { state, situation in
                var seen = situation
                if seen.nomination == .changed { seen.nomination = .removed }
                return Oracle.served(state, seen)
            }
        }
        #expect(found?.text.contains("false alarm") == true)
    }
}

/// What can change around a prescription without a message about it. The explorer orders it to the pharmacy B.
private struct Situation {
    enum Nomination: CaseIterable {
        /// It was ordered to the patient's nominated pharmacy, which is now B, A or none.
        case kept, changed, removed
        /// The patient nominates A, and the order names B or no pharmacy.
        case oneOff, never
    }

    enum Patient: CaseIterable { case alive, dead, invalidated }
    enum Time: CaseIterable { case atOnce, overdue, expired, longExpired }

    static let uncollectedAfter: Int64 = 7 * Prescription.day
    static let all: [Situation] = Nomination.allCases.flatMap { nomination in
        [[], ["A"], ["B"], ["A", "B"]].flatMap { (closed: Set<String>) in
            Patient.allCases.flatMap { patient in
                Time.allCases.map {
                    Situation(nomination: nomination, closed: closed, patient: patient, time: $0)
                }
            }
        }
    }

    var nomination: Nomination
    let closed: Set<String>
    let patient: Patient
    let time: Time

    var isValid: Bool { time == .atOnce || time == .overdue }

    var identity: PatientIdentity {
        var identity = PatientIdentity(ids: ["P"])
        identity.serviceValue = nomination == .kept ? "B" : nomination == .removed ? nil : "A"
        (identity.isDead, identity.isInvalidated) = (patient == .dead, patient == .invalidated)
        return identity
    }

    func now(for state: Prescription) -> Int64 {
        switch time {
        case .atOnce: state.steps[0].time
        case .overdue: state.steps[0].time + Self.uncollectedAfter
        case .expired: state.validity.upperBound
        case .longExpired: state.validity.upperBound + 366 * Prescription.day
        }
    }
}

/// Judges the exceptions of one state. It takes the holders from what the pharmacies have sent and been told, and the
/// queue from trying a download, so it shares nothing with the rule.
private struct Oracle {
    typealias Rule = (Prescription, Situation) -> [PrescriptionException]

    private struct Entry: Hashable {
        let kind: PrescriptionException.Kind
        let issue: Int
    }

    private var state: Prescription
    private let copies: [Explorer.Copy]
    private let isCancelled: Bool
    private let situation: Situation
    private let rule: Rule

    init(
        _ explored: Prescription, _ known: Explorer.Knowledge, _ situation: Situation,
        _ rule: @escaping Rule
    ) {
        (state, self.situation, self.rule) = (explored, situation, rule)
        copies = Array(known.copies.prefix(explored.issueCount))
        isCancelled = !known.cancelled.isEmpty
        switch situation.nomination {
        case .kept, .changed, .removed: state.followsNomination = true
        case .oneOff: break
        case .never: (state.nominated, state.followsNomination) = (nil, false)
        }
    }

    static func served(_ state: Prescription, _ situation: Situation) -> [PrescriptionException] {
        state.exceptions(
            at: situation.now(for: state), patient: situation.identity,
            isClosed: situation.closed.contains, uncollectedAfter: Situation.uncollectedAfter)
    }

    func check() throws -> [PrescriptionException] {
        let found = rule(state, situation)
        let listed = Set(found.map { Entry(kind: $0.kind, issue: $0.issue) })
        try require(listed.count == found.count, "an exception is listed twice")
        var (needed, allowed) = (Set<Entry>(), Set<Entry>())
        for (index, copy) in copies.enumerated() {
            let issue = index + 1
            let kinds = kinds(ofHeld: copy)
            needed.formUnion(kinds.map { Entry(kind: $0, issue: issue) })
            for exception in found where exception.issue == issue && kinds.contains(exception.kind)
            {
                try require(
                    exception.isWithPharmacy
                        && exception.pharmacy == copy.pharmacy.map { OrganisationCode($0) },
                    "the holder is not told of \(exception.kind)")
            }
            // Whether the pharmacy that has part of it is late is the rule's choice.
            if copy.pharmacy != nil, !copy.isFinished, situation.time != .atOnce {
                allowed.insert(Entry(kind: .uncollected, issue: issue))
            }
            if isCancelled, !copy.reports.isEmpty {
                allowed.insert(Entry(kind: .cancelledWhileHeld, issue: issue))
            }
            let rest = Entry(kind: .stranded, issue: issue)
            if copy.isEnded { allowed.insert(rest) }
            if copy.isEnded, !copy.isDoubtful, !isCancelled, situation.patient != .dead,
                situation.isValid
            {
                needed.insert(rest)
            }
            let double = Entry(kind: .possibleDoubleSupply, issue: issue)
            if copy.isDoubtful, situation.isValid { needed.insert(double) }
            if state.lateSupplies.contains(where: { $0.issue == issue }) { allowed.insert(double) }
        }
        try judgeWaitingIssue(listed, &needed, &allowed)
        try require(needed.isSubset(of: listed), "nobody is told of \(needed.subtracting(listed))")
        let extra = listed.subtracting(needed).subtracting(allowed)
        try require(extra.isEmpty, "a false alarm: \(extra)")
        if found.contains(where: Self.isStuck) { try checkWaysOut() }
        return found
    }

    private func kinds(ofHeld copy: Explorer.Copy) -> [PrescriptionException.Kind] {
        guard let holder = copy.pharmacy, !copy.isFinished else { return [] }
        var kinds: [PrescriptionException.Kind] = []
        if situation.closed.contains(holder) { kinds.append(.heldByClosedPharmacy) }
        if isCancelled { kinds.append(.cancelledWhileHeld) }
        if situation.patient != .alive { kinds.append(.suspendedWhileHeld) }
        if copy.reports.isEmpty, situation.time != .atOnce { kinds.append(.uncollected) }
        return kinds
    }

    /// Issues go out in order, so the first unfinished one stands for the later ones.
    private func judgeWaitingIssue(
        _ listed: Set<Entry>, _ needed: inout Set<Entry>, _ allowed: inout Set<Entry>
    ) throws {
        guard !isCancelled else { return }
        guard situation.isValid else {
            guard let index = copies.firstIndex(where: { $0.pharmacy == nil }) else { return }
            allowed.formUnion(
                (index..<copies.count).map { Entry(kind: .uncollected, issue: $0 + 1) })
            if situation.time == .expired, situation.patient != .dead,
                copies.allSatisfy({ $0.pharmacy == nil && !$0.isDoubtful })
            {
                try require(
                    listed.contains { $0.kind == .uncollected }, "nobody is told of the expiry")
            }
            return
        }
        guard let index = copies.firstIndex(where: { !$0.isFinished }),
            copies[index].pharmacy == nil
        else { return }
        let overdue = Entry(kind: .uncollected, issue: index + 1)
        if isInAnOpenQueue {
            if situation.time == .overdue { needed.insert(overdue) }
            return
        }
        let quiet = Entry(kind: .notNominated, issue: index + 1)
        // That kind raises no alert, so it must not stand for anything worse.
        let isQuiet =
            situation.nomination == .never && situation.patient == .alive && listed.contains(quiet)
        needed.insert(isQuiet ? quiet : Entry(kind: .stranded, issue: index + 1))
        if isQuiet, situation.time == .overdue { needed.insert(overdue) }
    }

    private var isInAnOpenQueue: Bool {
        var moved = state.renominated(for: situation.identity, at: now) ?? state
        guard let pharmacy = moved.awaitedBy, !situation.closed.contains(pharmacy) else {
            return false
        }
        var download = received(.release, from: pharmacy)
        download.message.prescription = nil
        return accepts(download, &moved) && moved.steps.last?.kind == .release
    }

    /// Only the prescriber and a third pharmacy act.
    private func checkWaysOut() throws {
        var freed = state
        for copy in copies where !copy.isFinished {
            guard let holder = copy.pharmacy, situation.closed.contains(holder) else { continue }
            try require(
                accepts(received(.free(isForced: false), from: holder), &freed),
                "a closed pharmacy keeps an issue")
        }
        if !situation.isValid, !isCancelled, situation.patient != .dead, freed != state,
            (1...freed.issueCount).allSatisfy({ freed.holder(of: $0) == nil }),
            copies.allSatisfy({ $0.reports.isEmpty && !$0.isDoubtful })
        {
            try require(
                rule(freed, situation).contains { $0.cause == .expired }
                    && freed.warningsOfFreeing[0].text.contains("has expired"),
                "nobody is told that the freed issue has expired")
        }
        var cancelled = freed
        try require(
            accepts(received(.cancel(item: "0", reason: "0001"), from: "GP"), &cancelled)
                && !rule(cancelled, situation).contains(where: Self.isStuck),
            "a cancellation does not end the exception")

        // Freeing ends an issue of which a part was supplied.
        let next = copies.firstIndex {
            !$0.isFinished
                && ($0.reports.isEmpty && !$0.isDoubtful
                    || !situation.closed.contains($0.pharmacy ?? ""))
        }
        guard let next, copies[next].pharmacy.map(situation.closed.contains) != false,
            situation.patient == .alive, situation.isValid, !isCancelled
        else { return }
        var supply = received(
            .dispense(.init(event: .dispenseAll, items: [("0", .dispensed)]), replaces: nil),
            from: "C")
        (supply.message.id, supply.message.issue) = ("1", next + 1)
        try require(
            accepts(received(.release, from: "C"), &freed) && accepts(supply, &freed),
            "no pharmacy can supply issue \(next + 1)")
    }

    /// The rest of a partly supplied issue needs a new prescription, which is outside this one.
    private static func isStuck(_ exception: PrescriptionException) -> Bool {
        [.stranded, .heldByClosedPharmacy, .notNominated].contains(exception.kind)
            && exception.cause != .partlySupplied
    }

    private var now: Int64 { situation.now(for: state) }

    private func accepts(_ message: Prescription.Received, _ state: inout Prescription) -> Bool {
        do { try state.apply(message) } catch { return false }
        return true
    }

    private func received(_ content: PrescriptionMessage.Content, from sender: String)
        -> Prescription.Received
    {
        let message = PrescriptionMessage(
            body: .null, content: content, prescription: state.id, organisation: sender,
            patient: "P")
        return .init(
            message, request: .init(key: "k", digest: "d", bundle: "b"), time: now,
            identity: situation.identity)
    }

    private func require(_ holds: Bool, _ fault: @autoclosure () -> String) throws {
        if !holds { throw Explorer.Violation(text: fault()) }
    }
}
