import TimeZones
import ArgumentParser
import Cryptography
import FHIRCore
import FHIRDatabase
import FHIRServer
import NHSAPI
import NHSStore
import ObjectStorage
import Primitives
import RPC
import RecordModel
import StoreAPI
import Threading

/// The flags that the cluster also stores (docs/reference/settings.md).
extension FHIROptions {
    func flags(isEncrypted: Bool) -> ClusterSettings {
        let given: [ClusterSettings.Name: String?] = [
            .pdsBase: pdsBase, .nrlBase: nrlBase, .epsBase: epsBase, .scrBase: scrBase,
            .odsBase: odsBase,
            .timeZone: fhirTimeZone, .baseURL: fhirBaseUrl, .encryption: isEncrypted ? "on" : nil,
        ]
        var flags = ClusterSettings()
        flags.values = given.compactMapValues(\.self)
        return flags
    }

    /// - Returns: the value in its normal form.
    @Sendable static func check(_ name: ClusterSettings.Name, _ text: String) throws -> String {
        switch name {
        case .pdsBase, .nrlBase, .epsBase, .scrBase, .odsBase:
            if KeyspaceID(name: text)?.isFHIR == true { return text }
            throw ValidationError("expected fhir or fhir-NAME")
        case .timeZone:
            if LocalZone(named: text) != nil { return text }
            throw ValidationError(
                "expected UTC or a name of the tz database, such as Europe/London")
        case .baseURL:
            if let url = text.isEmpty ? text : BaseURL.checked(text), ClusterSettings.isValue(url) {
                return url
            }
            throw ValidationError("expected http[s]://host[:port][/path]")
        case .encryption:
            if ["on", "off"].contains(text) { return text }
            throw ValidationError("expected on or off")
        case .epsRefuse:
            let rules = Set(text.split(separator: ",").map(String.init))
            if text == "all" || rules.isSubset(of: EPSSettings.rules) {
                return rules.sorted().joined(separator: ",")
            }
            throw ValidationError(
                "expected all, or some of \(EPSSettings.rules.joined(separator: ","))")
        case .scrRefuse:
            if ["", "patient-mismatch"].contains(text) { return text }
            throw ValidationError("expected patient-mismatch, or nothing")
        case .epsRetention, .receiptRetention:
            if text == "forever" || ClusterSettings.seconds(text) != nil { return text }
            throw ValidationError(
                "expected forever, or up to 100 years in s, m, h or d, such as 90d")
        case .epsUncollected, .epsUncollectedUrgent:
            if ClusterSettings.seconds(text) != nil { return text }
            throw ValidationError("expected up to 100 years in s, m, h or d, such as 7d")
        case .epsAuthorities:
            if !text.isEmpty { _ = try TrustedAuthorities(text: text) }
            return text
        case .epsRevocationLists:
            if text.isEmpty || text.hasPrefix("/") { return text }
            throw ValidationError(
                "expected the absolute path of a file or directory on every member")
        case .epsReinstated:
            if RevocationCheck.serialNumbers(text) != nil { return text }
            throw ValidationError("expected serial numbers in hexadecimal, separated by commas")
        case .epsSignaturesFrom:
            if text.isEmpty || DateInterval(text, zone: .utc) != nil { return text }
            throw ValidationError("expected a time such as 2026-03-01T00:00:00Z")
        case .epsSignatureAlgorithm:
            if ["RS256", "RS1"].contains(text) { return text }
            throw ValidationError("expected RS256 or RS1")
        case .documentBucket:
            if !text.isEmpty { _ = try DocumentBucket.location(text) }
            return text
        case .documentFolder:
            if text.isEmpty || Hex.decode(text)?.count == 16 { return text }
            throw ValidationError("expected 32 hexadecimal digits")
        case .documentThreshold:
            if (1 << 10...8 << 20).contains(ClusterSettings.bytes(text) ?? 0) { return text }
            throw ValidationError("expected a size from 1KiB to 8MiB, such as 256KiB")
        case .documentSizeMax:
            let sizes: ClosedRange<Int> = (16 << 20)...DocumentObject.clearBytesMax
            if sizes.contains(ClusterSettings.bytes(text) ?? 0) { return text }
            throw ValidationError("expected a size from 16MiB to 1024GiB, such as 4GiB")
        case .documentTotalMax:
            if ClusterSettings.bytes(text) ?? 0 >= 1 << 20 { return text }
            throw ValidationError("expected a size from 1MiB to 1024TiB, such as 4TiB")
        }
    }

    /// - Parameter used: has passed `check`.
    func update(
        to used: ClusterSettings, isSandbox: Bool, signatures: SignatureState,
        documents: DocumentSettings?,
        origins: (_ baseURL: String?) -> OriginPolicy
    )
        -> SettingsUpdates.Update
    {
        var services = NHSFacades(isSandbox: isSandbox)
        (services.pdsBase, services.nrlBase) = (used[.pdsBase], used[.nrlBase])
        (services.epsBase, services.scrBase) = (used[.epsBase], used[.scrBase])
        (services.odsBase, services.eps) = (used[.odsBase], EPSSettings(used, isSandbox: isSandbox))
        services.eps.recoveryHours = Int(epsRecoveryWindow)
        services.eps.signatures = signatures
        if let stored = used.values[.scrRefuse] { services.scrRefusesMismatch = !stored.isEmpty }
        let url: String? = used[.baseURL].isEmpty ? nil : used[.baseURL]
        let (facades, zone, policy) = (
            services.all(), LocalZone(named: used[.timeZone]) ?? .utc, origins(url)
        )
        let retention = NHSRetention.rules(
            prescriptions: ClusterSettings.seconds(used[.epsRetention]),
            receipts: ClusterSettings.seconds(used[.receiptRetention]))
        return { [eps = services.eps] in
            $0.database.serviceSettings = eps
            ($0.database.retention, $0.database.documents) = (retention, documents)
            ($0.facades, $0.database.zone, $0.database.baseURL, $0.origins) = (
                facades, zone, url, policy
            )
        }
    }
}

extension EPSSettings {
    /// - Parameter used: has passed `FHIROptions.check`.
    init(_ used: ClusterSettings, isSandbox: Bool = false) {
        self.init(isSandbox: isSandbox)
        if let named = used.values[.epsRefuse]?.split(separator: ",").map(String.init) {
            refused = Set(named == ["all"] ? Self.rules : named)
        }
        authorities = try? TrustedAuthorities(text: used[.epsAuthorities])
        signaturesFrom = (DateInterval(used[.epsSignaturesFrom], zone: .utc)?.lower ?? 0) / 1_000
        let trust: String = used[.epsAuthorities] + " " + used[.epsReinstated]
        trustDigest = "\(CRC32C.checksum(Bytes(trust.utf8)))"
        uncollectedSeconds = ClusterSettings.seconds(used[.epsUncollected]) ?? uncollectedSeconds
        urgentUncollectedSeconds =
            ClusterSettings.seconds(used[.epsUncollectedUrgent]) ?? urgentUncollectedSeconds
        preparesSHA1 = used[.epsSignatureAlgorithm] == "RS1"
    }
}

extension FHIROptions {
    /// A time in the future would turn the verification of new orders off.
    static func admitSignaturesFrom(_ name: ClusterSettings.Name, _ settings: ClusterSettings)
        throws
    {
        guard name == .epsSignaturesFrom,
            EPSSettings(settings).signaturesFrom > wallClockMicroseconds() / 1_000
        else { return }
        throw ValidationError(
            "the time must not be in the future, because only a member with --sandbox accepts unverified orders"
        )
    }
}
