import Foundation
import WireProtocol

/// Keeps every client and tool from sending a password or token to another host without TLS.
package enum ClearText {
    package static let isAllowed: Bool =
        ProcessInfo.processInfo.environment["SPINE_ALLOW_CLEAR_TEXT"] == "1"

    /// Throws if a login at one of the endpoints would be exposed.
    package static func refuse(_ endpoints: [String], _ settings: SpineClient.Settings)
        throws(SpineError)
    {
        let clear: [Endpoint] = try endpoints.map(Endpoint.init).filter {
            !$0.isSocket && !($0.isSecure ?? (settings.security != nil))
        }
        guard !settings.allowsClearText, let objection = objection(to: clear.map(\.host)) else {
            return
        }
        throw SpineError(code: .invalidArgument, message: objection)
    }

    /// Returns why these hosts must not get credentials without TLS, or nil if all are this host.
    package static func objection(to hosts: [String]) -> String? {
        hosts.first { !Spine_V1_FHIRPortsResponse.isLoopback($0.filter { !"[]".contains($0) }) }.map
        {
            "the password or token would reach \($0) in clear text. Use an https:// address, "
                + "or set SPINE_ALLOW_CLEAR_TEXT=1 if a service mesh or tunnel encrypts the connection"
        }
    }
}
