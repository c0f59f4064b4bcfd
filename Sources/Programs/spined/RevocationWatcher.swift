import AdminAPI
import Cryptography
import Logging
import NHSAPI
import Primitives
import RecordModel
import StoreAPI
import Synchronization
import Threading

/// Keeps this member's knowledge of revoked prescribers current, and reports on the lists and their authorities.
final class RevocationWatcher: Sendable {
    private struct State {
        var stored: StoredRevocations
        /// nil if the settings name none, or they have never been read.
        var lists: [AuthorityRevocations]?
        var files: RevocationFiles?
        /// When the files are read again although they have not changed.
        var rereadAt: Int?
        var check: RevocationCheck?
        /// The settings that `check` was made for; nil if it is out of date.
        var checked: ClusterSettings?
        var listProblem: String?
        var storeProblem: String?
    }

    /// EPS refuses meanwhile, so the stored revocations are awaited at short intervals.
    private static let awaitInterval: Duration = .milliseconds(100)
    private static let awaitAtStartMax: Duration = .seconds(3)

    let signatures = SignatureState()
    let settingsChanged = ChangeSignal()
    private let follower: SettingsFollower
    private let logger: Logger
    /// Only one task at a time changes it.
    private let state: Mutex<State>

    /// Returns after the first read, so that no request is served without the lists.
    ///
    /// - Parameter store: without access control.
    init(store: any Store, follower: SettingsFollower, logger: Logger) async {
        (self.follower, self.logger) = (follower, logger)
        state = Mutex(State(stored: StoredRevocations(store: store)))
        await refresh(saving: false)
        let deadline = ContinuousClock.now + Self.awaitAtStartMax
        while isAwaiting, .now < deadline {
            try? await Task.sleep(for: Self.awaitInterval)
            await refresh(saving: true)
        }
    }

    /// Until the task is cancelled.
    func run() async {
        while case let seen = settingsChanged.count, !Task.isCancelled {
            await refresh(saving: true)
            if isOff {
                await settingsChanged.wait(after: seen)
            } else if isAwaiting {
                await settingsChanged.wait(after: seen, until: .now + Self.awaitInterval)
            } else {
                await settingsChanged.wait(after: seen, orAbout: .seconds(1))
            }
        }
    }

    private var isOff: Bool { follower.used[.epsAuthorities].isEmpty }
    private var isAwaiting: Bool {
        !isOff && !state.withLock(\.stored.isComplete)
            && !follower.notRestored.contains { $0.whole.name == follower.used[.epsBase] }
    }
    private var now: Int { Int(wallClockMicroseconds() / 1_000_000) }

    private func refresh(saving: Bool) async {
        let settings = follower.used
        var next = state.withLock(\.self)
        await readLists(settings, &next)
        var problem: String?
        do {
            if settings[.epsAuthorities].isEmpty {
                (next.check, next.checked) = (nil, nil)
            } else {
                try await updateCheck(settings, &next)
            }
        } catch { problem = "\(error)" }
        let isUsable = next.lists != nil || settings[.epsRevocationLists].isEmpty
        let published: SignatureState.Revocations =
            if !isUsable {
                .unreadable
            } else if let check = next.check, next.stored.isComplete {
                .known(check)
            } else { settings[.epsAuthorities].isEmpty ? .off : .awaited }
        signatures.revocations.withLock { $0 = published }
        state.withLock { [next] in $0 = next }

        if saving, next.check != nil, let base = KeyspaceID(name: settings[.epsBase]) {
            do { try await next.stored.save(withCopyIn: base) } catch { problem = "\(error)" }
        }
        if let problem, problem != next.storeProblem {
            logger.error(
                "failed to read or store EPS's revocations", metadata: ["cause": "\(problem)"])
        }
        next.storeProblem = problem
        state.withLock { [next] in $0 = next }
    }

    private func updateCheck(_ settings: ClusterSettings, _ next: inout State) async throws {
        // New lists apply even while the stored revocations cannot be read again.
        var failure: (any Error)?
        do { if try await next.stored.read() { next.checked = nil } } catch { failure = error }
        if next.checked != settings {
            try await next.stored.learn(from: next.lists ?? [])
            next.check = try await offload { [next, now] in
                try RevocationCheck(
                    next.stored.ledger, lists: next.lists,
                    of: TrustedAuthorities(text: settings[.epsAuthorities]),
                    reinstated: RevocationCheck.serialNumbers(settings[.epsReinstated]) ?? [],
                    after: next.check, now: now)
            }
            next.checked = settings
        }
        if let failure { throw failure }
    }

    private func readLists(_ settings: ClusterSettings, _ next: inout State) async {
        guard !settings[.epsRevocationLists].isEmpty, !settings[.epsAuthorities].isEmpty else {
            (next.lists, next.files, next.listProblem) = (nil, nil, nil)
            return
        }
        var problem: String?
        do {
            let last = next.files.take()
            let files = try await offload { try RevocationFiles(settings) }
            next.files = files
            guard files != last || next.rereadAt ?? .max <= now else { return }
            // Large files that stay bad must not occupy a core.
            next.rereadAt = now + 5
            let (found, kept, fault) = try await offload { [previous = next.lists, now] in
                try files.read(after: previous, now: now)
            }
            (next.lists, next.checked) = (found + kept, nil)
            next.rereadAt = fault == nil ? kept.compactMap(\.nextUpdate).min() : now + 60
            problem =
                fault
                ?? kept.first.map {
                    "a list of \($0.authority.commonName.debugDescription) is missing, or older than the one in use"
                }
            logger.notice("read EPS's revocation lists", metadata: ["lists": "\(found.count)"])
        } catch { problem = "\(error)" }
        if let problem, problem != next.listProblem {
            logger.error(
                "failed to read eps-revocation-lists; \(next.lists == nil ? "orders and releases get 503" : "using the readable lists and the earlier ones")",
                metadata: ["cause": "\(problem)"])
        }
        next.listProblem = problem
    }

    /// In Prometheus's text format.
    func metrics() -> String {
        let (settings, state) = (EPSSettings(follower.used), state.withLock(\.self))
        func label(_ authority: String) -> String {
            "authority=\"\(authority.filter { $0 != "\"" && $0 != "\\" && !$0.isNewline })\""
        }
        var (expiries, updates) = ([String: Int](), [String: Int]())
        for authority in settings.authorities?.certificates ?? [] {
            let name = label(authority.commonName)
            let own = (state.lists ?? []).filter { $0.isSigned(by: authority) && !$0.isDelta }
            let scopes = Dictionary(
                own.map { ($0.scope, $0.nextUpdate ?? authority.expiry) }, uniquingKeysWith: max)
            let due: Int = scopes.values.min() ?? 0
            // A renewed authority keeps its name.
            expiries[name] = max(expiries[name] ?? 0, authority.expiry)
            updates[name] = min(updates[name] ?? due, due)
        }
        var gaps: [String: Int] = [:]
        if let check = state.check, check.expectsLists {
            for gap in check.coverage.gaps(given: check.ledger, now: now) {
                gaps["\(label(gap[0])),scope=\"\(gap[1])\""] = 1
            }
        }
        func gauges(_ name: String, _ help: String, _ values: [String: Int]) -> MetricLine {
            MetricLine(
                name: name, help: help, type: "gauge",
                samples: values.sorted { $0.key < $1.key }.map { ($0, "\($1)") })
        }
        let isEnforced =
            !expiries.isEmpty && settings.signaturesFrom <= wallClockMicroseconds() / 1_000
        let (unverified, invalid) = (
            signatures.unverified.load(ordering: .relaxed),
            signatures.invalid.load(ordering: .relaxed)
        )
        let isConfigured: Bool = ClusterSettings.Name.allCases.contains {
            $0.rawValue.hasPrefix("eps-") && follower.used[$0] != $0.defaultValue
        }
        return MetricLine.text([
            .gauge(
                "spine_eps_configured", "1 if a setting of EPS differs from its default.",
                isConfigured ? 1 : 0),
            .gauge(
                "spine_eps_signatures_enforced", "1 if a new order needs a valid signature.",
                isEnforced ? 1 : 0),
            MetricLine(
                name: "spine_eps_signature_checks_total",
                help: "Checks of an order that did not find a valid signature.", type: "counter",
                samples: [
                    ("result=\"unverified\"", "\(unverified)"),
                    ("result=\"invalid\"", "\(invalid)"),
                ]),
            .gauge(
                "spine_eps_revocation_lists_failing", "1 if the last read of the lists failed.",
                state.listProblem == nil ? 0 : 1),
            .gauge(
                "spine_eps_revocations", "Revocations and holds that this member knows.",
                state.check?.ledger.count ?? 0),
            .gauge(
                "spine_eps_revocation_store_failing",
                "1 if revocations cannot be stored, or the stored ones are not available.",
                state.storeProblem != nil || isAwaiting ? 1 : 0),
            gauges(
                "spine_eps_revocation_scope_uncovered",
                "1 for an authority's certificates that no revocation list covers.", gaps),
            gauges(
                "spine_eps_authority_expiry_timestamp_seconds",
                "When an authority for prescribers' certificates expires.", expiries),
            gauges(
                "spine_eps_revocation_list_expiry_timestamp_seconds",
                "When the first of an authority's revocation lists is due; 0 without a list.",
                updates),
        ])
    }
}
