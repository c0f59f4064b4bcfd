import JSON

/// The values in `Subscription.channel.header` are credentials of the endpoint. Clients write them, and read a mask.
package enum SubscriptionSecrets {
    private static let mask = "********"

    /// Any other resource is returned unchanged.
    package static func masked(_ resource: JSONObject) -> JSONObject {
        guard resource.has("resourceType", equalTo: "Subscription"),
            let lines = headers(of: resource)
        else { return resource }
        return replacingHeaders(
            of: resource,
            with: lines.map { line in
                guard let name = name(of: line) else { return .string(mask) }
                return .string("\(name): \(mask)")
            })
    }

    package static func hasMask(_ resource: JSONObject) -> Bool {
        resource["resourceType"] == "Subscription"
            && headers(of: resource)?.contains(where: isMasked) == true
    }

    /// Replaces each mask by the stored header of that name. Nothing is restored for another endpoint, which would
    /// receive the credentials.
    package static func restored(_ resource: JSONObject, from stored: JSONObject) -> JSONObject {
        guard hasMask(resource), let lines = headers(of: resource),
            resource["channel"]?["endpoint"] == stored["channel"]?["endpoint"]
        else { return resource }
        var unused = headers(of: stored) ?? []
        return replacingHeaders(
            of: resource,
            with: lines.map { line in
                guard let index = unused.firstIndex(where: { name(of: $0) == name(of: line) })
                else {
                    return line
                }
                let original = unused.remove(at: index)
                return isMasked(line) ? original : line
            })
    }

    private static func headers(of resource: JSONObject) -> [JSONValue]? {
        resource["channel"]?["header"].map { $0.array ?? [$0] }
    }

    private static func name(of line: JSONValue) -> Substring? {
        line.string.flatMap { text in text.firstIndex(of: ":").map { text[..<$0] } }
    }

    private static func isMasked(_ line: JSONValue) -> Bool {
        line.string == (name(of: line).map { "\($0): \(mask)" } ?? mask)
    }

    private static func replacingHeaders(of resource: JSONObject, with lines: [JSONValue])
        -> JSONObject
    {
        var (resource, channel) = (resource, resource["channel"]?.object ?? JSONObject())
        channel["header"] = .array(lines)
        resource["channel"] = .object(channel)
        return resource
    }
}
