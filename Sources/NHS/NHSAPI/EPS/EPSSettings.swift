import Cryptography
import NHSRecords
import Synchronization

/// The operator's choices for EPS (docs/reference/settings.md).
package struct EPSSettings: Sendable {
    /// The warnings about signatures that can become refusals.
    enum SignatureRule: String, CaseIterable { case signature, signer }

    /// The values of `refused`.
    package static let rules: [String] =
        EPSRule.allCases.map(\.rawValue) + SignatureRule.allCases.map(\.rawValue)

    /// The length of the `RecoveryWindow`.
    package var recoveryHours = 168
    /// How long a prescription may be overdue before its prescriber is told.
    package var uncollectedSeconds: Int64 = 7 * 86_400
    package var urgentUncollectedSeconds: Int64 = 4 * 3_600
    /// Only a sandbox accepts an order that it has not verified.
    package let isSandbox: Bool
    /// The rules whose warnings are refusals.
    package var refused: Set<String>
    /// With nil, a sandbox verifies no signature, and any other server refuses orders and releases.
    package var authorities: TrustedAuthorities?
    /// In milliseconds. An order that arrived earlier is released with a warning if its signature does not verify.
    package var signaturesFrom: Int64 = 0
    /// Whether `$prepare` asks for RS1.
    package var preparesSHA1 = false
    /// Of the settings that name the authorities and the reinstated certificates.
    package var trustDigest = ""
    package var signatures = SignatureState()

    package init(isSandbox: Bool = false) {
        (self.isSandbox, refused) = (isSandbox, isSandbox ? [] : Set(Self.rules))
    }

    func refuses(_ rule: EPSRule) -> Bool { refused.contains(rule.rawValue) }

    /// It changes with each setting that decides whether a release is refused.
    var releaseBasis: String {
        "\(isSandbox) \(refused.sorted().joined(separator: ",")) \(signaturesFrom) \(trustDigest)"
    }
}

/// The part of signature verification that belongs to one member, and outlives changes of the settings.
package final class SignatureState: Sendable {
    package enum Revocations: Sendable {
        case off
        /// The settings name lists, and this member has never read them.
        case unreadable
        /// The member has not read the stored revocations yet, or those of the restored backup.
        case awaited
        case known(RevocationCheck)
    }

    package let revocations = Mutex(Revocations.off)
    /// Orders and releases that passed because verification was off or not yet due.
    package let unverified = Atomic(0)
    package let invalid = Atomic(0)

    package init() {}
}
