import ArgumentParser
import BearerTokens
import FHIRCore
import FHIRDatabase
import FHIRServer
import Logging
import NHSAPI
import NodeRuntime
import ProductVersion
import RecordModel
import StoreAPI

/// The flags of the FHIR layer (docs/fhir.md). Give every member the same ones.
struct FHIROptions: ParsableArguments {
    @Option(
        help:
            "Reject invalid FHIR resources (strict), store them with a warning (warn), or do not check (off)."
    )
    var fhirValidation = ValidationMode.strict
    @Option(
        help: "The URL that FHIR links start with. Overrides the Host and forwarding headers.",
        transform: { text in
            if !text.isEmpty { return try FHIROptions.check(.baseURL, text) }
            throw ValidationError("expected http[s]://host[:port][/path]")
        })
    var fhirBaseUrl: String?
    @Option(
        help: "Web origins whose scripts may use the FHIR API, separated by commas, or *.",
        transform: { text in
            if let policy = CORSPolicy(list: text) { return policy }
            throw ValidationError("expected * or http[s]://host[:port], separated by commas")
        })
    var fhirCorsOrigins: CORSPolicy?
    @Option(
        help:
            "Comma-separated addresses or CIDR blocks of proxies whose X-Forwarded-For names the client in the audit log.",
        transform: { text in
            if let proxies = TrustedProxies(list: text) { return proxies }
            throw ValidationError(
                "expected IP addresses or CIDR blocks such as 10.0.0.0/24, and no /0")
        })
    var fhirTrustedProxies: TrustedProxies?
    @Option(
        help:
            "Comma-separated hosts (every port) or host:port pairs that FHIR Subscriptions may notify. (default: none)",
        transform: EndpointHost.list)
    var fhirSubscriptionHosts: [EndpointHost]?
    @Option(
        help:
            "PEM file of the CAs that sign the certificates of Subscription endpoints. (default: the system's)"
    )
    var fhirSubscriptionTrustedCaFile: String?
    @Option(
        help:
            "How many of a FHIR base's 100 active Subscriptions one caller may have. The default is \(SubscriptionSettings().countPerCallerMax).",
        transform: { text in
            let limit = SubscriptionSettings().countMax
            guard let count = Int(text), 1...limit ~= count else {
                throw ValidationError("expected a number from 1 to \(limit)")
            }
            return count
        })
    var fhirSubscriptionsPerCaller: Int = SubscriptionSettings().countPerCallerMax
    @Flag(
        help:
            "Reject FHIR references to resources that do not exist, and the deletion of a resource that is referred to."
    )
    var fhirReferentialIntegrity = false
    @Option(
        help:
            "Only strict: an unknown FHIR parameter is rejected unless the request has Prefer: handling=lenient.",
        transform: { text in
            if text == "strict" { return text }
            throw ValidationError(
                "handling is always strict, because an ignored parameter returns other patients' records. Remove the flag; a client may send Prefer: handling=lenient"
            )
        })
    var fhirHandling: String?
    @Option(
        help:
            "The time zone of FHIR dates that have none, such as UTC. (default: the cluster's setting, which is Europe/London in a new cluster)",
        transform: { try FHIROptions.check(.timeZone, $0) })
    var fhirTimeZone: String?
    @Option(
        help:
            "The FHIR base that holds the patients of PDS, in a new cluster. Afterwards the stored setting counts. (default: fhir)",
        transform: FHIROptions.baseName)
    var pdsBase: String?
    @Option(
        help:
            "The FHIR base that holds the pointers of the NRL, in a new cluster. Afterwards the stored setting counts. (default: fhir)",
        transform: FHIROptions.baseName)
    var nrlBase: String?
    @Option(
        help:
            "The FHIR base that holds the prescriptions of EPS, in a new cluster. Afterwards the stored setting counts. (default: fhir)",
        transform: FHIROptions.baseName)
    var epsBase: String?
    @Option(
        help:
            "The FHIR base that holds the Summary Care Records, in a new cluster. Afterwards the stored setting counts. (default: fhir)",
        transform: FHIROptions.baseName)
    var scrBase: String?
    @Option(
        help:
            "The FHIR base that holds the directory of organisations, in a new cluster. Afterwards the stored setting counts. (default: fhir)",
        transform: FHIROptions.baseName)
    var odsBase: String?
    @Option(
        help: ArgumentHelp(
            "How long after a restore EPS releases older prescriptions with a warning, and accepts notifications and claims whose release was lost.",
            valueName: "hours"))
    var epsRecoveryWindow = UInt16(EPSSettings().recoveryHours)
    @OptionGroup var tokens: FHIRTokenOptions

    private static func baseName(_ text: String) throws -> String {
        try check(.pdsBase, text)
    }

    /// Blocks: reads the files. nil without an issuer.
    func makeVerifier(logger: Logger) throws(ConfigurationError) -> BearerVerifier? {
        guard !tokens.issuers.isEmpty else { return nil }
        do { return try BearerVerifier(tokens.issuers, logger: logger) } catch {
            throw ConfigurationError(
                "\(tokens.fhirIssuersFile == nil ? "--fhir-jwks" : "--fhir-issuers-file"): \(error)"
            )
        }
    }

    /// Without the settings that the cluster stores.
    var settings: FHIRServerSettings {
        var settings = FHIRServerSettings(rules: NHSRules(), softwareVersion: ProductVersion.number)
        settings.softwareCommit = ProductVersion.commit
        settings.cors = fhirCorsOrigins ?? CORSPolicy()
        settings.proxies = fhirTrustedProxies ?? TrustedProxies()
        settings.validation = fhirValidation
        settings.subscriptions.hosts = fhirSubscriptionHosts ?? []
        settings.subscriptions.trustedCAFile = fhirSubscriptionTrustedCaFile
        settings.subscriptions.countPerCallerMax = fhirSubscriptionsPerCaller
        settings.checksReferences = fhirReferentialIntegrity
        tokens.advertise(in: &settings)
        return settings
    }
}

extension EndpointHost {
    fileprivate static func list(_ text: String) throws -> [EndpointHost] {
        try text.split(separator: ",").map {
            guard let host = EndpointHost(String($0)) else {
                throw ValidationError(
                    "'\($0)' is not a host or host:port, such as hooks.example:443")
            }
            return host
        }
    }
}

extension ValidationMode: ExpressibleByArgument {}
