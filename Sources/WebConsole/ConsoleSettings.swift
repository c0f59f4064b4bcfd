import BearerTokens
import FHIRServer

package struct ConsoleSettings: Sendable {
    var origins: OriginPolicy
    var fhir: FHIRServerSettings
    var verifier: BearerVerifier?

    /// - Parameter hosts: the names under which browsers reach this member.
    package init(hosts: [String], fhir: FHIRServerSettings, verifier: BearerVerifier?) {
        origins = OriginPolicy(hosts: Set(hosts.map { $0.lowercased() }))
        self.fhir = fhir
        self.verifier = verifier
    }

    package static func isHostName(_ text: some StringProtocol) -> Bool {
        1...253 ~= text.utf8.count
            && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-._".contains($0)) }
    }
}
