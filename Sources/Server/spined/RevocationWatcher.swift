import AdminAPI
import Cryptography
import Logging
import NHSAPI
import Primitives
import StoreAPI
import Synchronization
import Threading

/// Keeps this member's revocation lists for EPS current, and reports on them and on their authorities.
final class RevocationWatcher: Sendable {
    let signatures = SignatureState()
    private let follower: SettingsFollower
    private let logger: Logger
    private let lastRead = Mutex<RevocationFiles?>(nil)
    private let problem = Mutex<String?>(nil)

    /// Returns after the first read, so that no request is served without the lists.
    init(follower: SettingsFollower, logger: Logger) async {
        (self.follower, self.logger) = (follower, logger)
        await refresh()
    }

    /// Until the task is cancelled.
    func run() async {
        while await Ticker.sleep(about: .seconds(1)) { await refresh() }
    }

    private var loaded: [AuthorityRevocations] {
        if case .loaded(let lists) = signatures.lists.withLock({ $0 }) { lists } else { [] }
    }

    private func refresh() async {
        let settings = follower.used
        guard !settings[.epsRevocationLists].isEmpty, !settings[.epsAuthorities].isEmpty else {
            return use(.off, from: nil)
        }
        do {
            try await offload { [self] in
                let files = try RevocationFiles(settings)
                guard files != lastRead.withLock({ $0 }) else { return }
                let lists = try files.read(after: loaded)
                use(.loaded(lists), from: files)
                logger.notice("read EPS's revocation lists", metadata: ["lists": "\(lists.count)"])
            }
        } catch {
            let (cause, isFirst) = ("\(error)", loaded.isEmpty)
            if isFirst { signatures.lists.withLock { $0 = .unreadable } }
            lastRead.withLock { $0 = nil }
            // Large files that stay bad must not occupy a core.
            guard problem.withLock({ $0 != cause }) else {
                try? await Task.sleep(for: .seconds(5))
                return
            }
            problem.withLock { $0 = cause }
            logger.error(
                "failed to read eps-revocation-lists; \(isFirst ? "orders and releases get 503" : "using the earlier lists")",
                metadata: ["cause": "\(cause)"])
        }
    }

    private func use(_ lists: SignatureState.Lists, from files: RevocationFiles?) {
        signatures.lists.withLock { $0 = lists }
        lastRead.withLock { $0 = files }
        problem.withLock { $0 = nil }
    }

    /// In Prometheus's text format.
    func metrics() -> String {
        let (settings, lists) = (EPSSettings(follower.used), loaded)
        var (expiries, updates) = ([String: Int](), [String: Int]())
        for authority in settings.authorities?.certificates ?? [] {
            let name = authority.commonName.filter { $0 != "\"" && $0 != "\\" && !$0.isNewline }
            let own = lists.filter { $0.isSigned(by: authority) && !$0.isDelta }
            let due: Int = own.map { $0.nextUpdate ?? authority.expiry }.max() ?? 0
            // A renewed authority keeps its name.
            expiries[name] = max(expiries[name] ?? 0, authority.expiry)
            updates[name] = min(updates[name] ?? due, due)
        }
        func times(_ name: String, _ help: String, _ values: [String: Int]) -> MetricLine {
            MetricLine(
                name: name, help: help, type: "gauge",
                samples: values.sorted { $0.key < $1.key }.map { ("authority=\"\($0)\"", "\($1)") })
        }
        let isEnforced =
            !expiries.isEmpty && settings.signaturesFrom <= wallClockMicroseconds() / 1_000
        let (unverified, invalid) = (
            signatures.unverified.load(ordering: .relaxed),
            signatures.invalid.load(ordering: .relaxed)
        )
        return MetricLine.text([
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
                problem.withLock { $0 == nil } ? 0 : 1),
            times(
                "spine_eps_authority_expiry_timestamp_seconds",
                "When an authority for prescribers' certificates expires.", expiries),
            times(
                "spine_eps_revocation_list_expiry_timestamp_seconds",
                "When an authority's next revocation list is due; 0 without a list.", updates),
        ])
    }
}
