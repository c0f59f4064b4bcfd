import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// When the Subscription of a bearer token stops, unless its creator writes it again.
///
/// Nobody can ask an identity provider whether a token's scopes still hold. The time is in an extension, and also in
/// `end` unless the client chose an earlier one. So an `end` that equals it is the server's, even in an old copy.
package struct SubscriptionExpiry: Comparable, Sendable {
    package static let days: Int64 = 30
    private static let url: JSONValue = "urn:spine:renew-by"

    /// Since 1970.
    package let microseconds: Int64

    /// Of a Subscription that is renewed at this time.
    package init(afterSeconds now: Int64) { microseconds = (now + Self.days * 86_400) * 1_000_000 }

    package init?(in subscription: JSONObject) {
        let stated = subscription["extension"]?.array?.first { $0["url"] == Self.url }
        guard let time = Self.time(stated?["valueInstant"]), time >= 0 else { return nil }
        microseconds = time
    }

    package static func < (a: Self, b: Self) -> Bool { a.microseconds < b.microseconds }

    package var text: String { Moment.instant(microseconds: UInt64(microseconds)) }

    /// `Subscription.end`, in microseconds since 1970.
    package static func end(of subscription: JSONObject) -> Int64? { time(subscription["end"]) }

    private static func time(_ instant: JSONValue?) -> Int64? {
        instant?.string.flatMap { DateInterval($0) }?.lower
    }

    /// Whether a version with these record terms has a token among its owners.
    package static func applies(to terms: [IndexTerm]) -> Bool {
        SubscriptionGrants.owners(in: terms).contains(where: Policy.isTokenSubject)
    }

    /// Replaces an earlier expiry, whether it is the Subscription's own or `stored`.
    ///
    /// - Parameter expiry: nil only removes it.
    package static func set(_ expiry: Self?, in tree: inout JSONObject, stored: Self? = nil) {
        if let end = end(of: tree),
            [Self(in: tree), stored].contains(where: { $0?.microseconds == end })
        {
            tree["end"] = nil
        }
        var extensions: [JSONValue] = (tree["extension"]?.array ?? []).filter { $0["url"] != url }
        if let expiry {
            extensions.append(["url": url, "valueInstant": .string(expiry.text)])
            if tree["end"] == nil || end(of: tree) ?? .min >= expiry.microseconds {
                tree.set("end", to: .string(expiry.text), after: "status")
            }
        }
        tree["extension"] = extensions.isEmpty ? nil : .array(extensions)
    }
}
