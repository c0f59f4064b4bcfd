/// The verification of prescribers' signatures.
extension Examination {
    /// Lists are often issued daily, so an earlier warning would never clear.
    private static let revocationWarningSeconds = 3_600.0

    /// Every cluster serves EPS, so only its prescriptions, settings and refusals show that somebody wants it.
    mutating func checkSignaturesAreVerified() {
        let refusing: [MetricSet] = facts.scrapes.filter {
            $0["spine_eps_authority_expiry_timestamp_seconds"].isEmpty
                && $0.value("spine_sandbox") == 0
        }
        let isUsed: Bool = refusing.contains {
            $0.value("spine_eps_has_prescriptions") == 1
                || $0.value("spine_eps_signature_checks_total", ["result": "invalid"]) ?? 0 > 0
        }
        if isUsed || refusing.contains(where: { $0.value("spine_eps_configured") == 1 }) {
            report(
                isUsed ? .critical : .warning, nil,
                "EPS refuses orders and releases, because it trusts no authority",
                action: "Run `spinectl settings set eps-authorities FILE`.", .signatures)
        }
        let isExposed = facts.scrapes.contains {
            let passed = $0.value("spine_eps_signature_checks_total", ["result": "unverified"]) ?? 0
            return passed > 0 && $0.value("spine_auth_enabled") == 1
                && $0.value("spine_eps_signatures_enforced") == 0
        }
        guard isExposed else { return }
        report(
            .warning, nil,
            "EPS accepts unverified signatures, so a stolen token can forge a prescription",
            action:
                "Run `spinectl settings set eps-authorities FILE`, and check eps-signatures-from.",
            .signatures)
    }

    mutating func checkSigningAuthorities() {
        var expiries: [String: Double] = [:]
        for member in facts.members {
            guard let metrics = member.metrics.value else { continue }
            for each in metrics["spine_eps_authority_expiry_timestamp_seconds"] {
                expiries[each.labels["authority"] ?? ""] = each.value
            }
            if metrics.value("spine_eps_revocation_store_failing") == 1 {
                report(
                    .warning, member.name,
                    "\(member.name) cannot store or read the revocations that EPS has seen",
                    action: "See its log. After a restore, EPS's base must be open.", .signatures)
            }
            for gap in metrics["spine_eps_revocation_scope_uncovered"] {
                report(
                    .critical, member.name,
                    "on \(member.name), no revocation list covers some certificates that \"\(gap.labels["authority"] ?? "")\" issues to \(gap.labels["scope"] ?? "")",
                    action:
                        "Put all of the authority's lists at the path in eps-revocation-lists, and name it in eps-authorities.",
                    .signatures)
            }
            if metrics.value("spine_eps_revocation_lists_failing") == 1 {
                report(
                    .critical, member.name,
                    "\(member.name) cannot read EPS's revocation lists, or one is missing or older than before",
                    action: "Its log names the file and the cause.", .signatures)
                continue
            }
            for list in metrics["spine_eps_revocation_list_expiry_timestamp_seconds"] {
                let left = list.value - facts.now
                guard left < Self.revocationWarningSeconds else { continue }
                report(
                    left < 0 && list.value > 0 ? .critical : .warning, member.name,
                    "on \(member.name), the revocation list of \"\(list.labels["authority"] ?? "")\" "
                        + (list.value > 0 ? Self.expiry(in: left) : "is missing"),
                    action: "Put the authority's current list at the path in eps-revocation-lists.",
                    .signatures)
            }
        }
        // An expired authority stays named, for the orders that were signed under it.
        let hasValid = expiries.values.contains { $0 > facts.now }
        for (name, expiry) in expiries.sorted(by: { $0.key < $1.key }) {
            let left = expiry - facts.now
            guard left < Self.certificateWarningSeconds, left > 0 || !hasValid else { continue }
            report(
                left < Self.certificateCriticalSeconds ? .critical : .warning, nil,
                "the prescribers' authority \"\(name)\" \(Self.expiry(in: left))",
                action: "Add its successor to eps-authorities.", .signatures)
        }
    }

    static func expiry(in seconds: Double) -> String {
        seconds > 0
            ? "expires in \(Words.duration(seconds))" : "expired \(Words.duration(seconds)) ago"
    }
}
