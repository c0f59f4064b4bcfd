import ArgumentParser
import FHIRCore
import FHIRDatabase
import FHIRServer
import NHSAPI
import RPC
import RecordModel
import StoreAPI

/// The flags that the cluster also stores (docs/reference/settings.md).
extension FHIROptions {
    func flags(isEncrypted: Bool) -> ClusterSettings {
        let given: [ClusterSettings.Name: String?] = [
            .pdsBase: pdsBase, .nrlBase: nrlBase, .epsBase: epsBase, .scrBase: scrBase,
            .timeZone: fhirTimeZone, .baseURL: fhirBaseUrl, .encryption: isEncrypted ? "on" : nil,
        ]
        var flags = ClusterSettings()
        flags.values = given.compactMapValues(\.self)
        return flags
    }

    /// - Returns: the value in its normal form.
    @Sendable static func check(_ name: ClusterSettings.Name, _ text: String) throws -> String {
        switch name {
        case .pdsBase, .nrlBase, .epsBase, .scrBase:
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
        }
    }

    /// - Parameter used: has passed `check`.
    func update(to used: ClusterSettings, origins: (_ baseURL: String?) -> OriginPolicy)
        -> SettingsUpdates.Update
    {
        var services = NHSFacades()
        (services.pdsBase, services.nrlBase) = (used[.pdsBase], used[.nrlBase])
        (services.epsBase, services.scrBase) = (used[.epsBase], used[.scrBase])
        services.epsRecoveryHours = Int(epsRecoveryWindow)
        let url: String? = used[.baseURL].isEmpty ? nil : used[.baseURL]
        let (facades, zone, policy) = (
            services.all(), LocalZone(named: used[.timeZone]) ?? .utc, origins(url)
        )
        return {
            ($0.facades, $0.database.zone, $0.database.baseURL, $0.origins) = (
                facades, zone, url, policy
            )
        }
    }
}
