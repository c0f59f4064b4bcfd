import Foundation
import JSON

@testable import FHIRTerminology

/// Compares a response with the expected one by the rules of HL7's runner, for an R4 server.
/// The order of arrays does not count, and neither does the wording of messages.
enum ResponsePattern {
    /// Returns the first difference.
    static func difference(_ expected: JSONValue, _ actual: JSONValue, at path: String = "")
        -> String?
    {
        switch (expected, actual) {
        case (.object(let wanted), .object(let found)):
            let optional = expected.items("$optional-properties$").compactMap(\.string)
            for member in found.members where wanted[member.name] == nil {
                if !optional.contains(member.name) { return "\(path): unexpected \(member.name)" }
            }
            // Names and codes come first, so that a wrong pair of items is rejected quickly.
            let members =
                wanted.members.filter { $0.name == "code" }
                + wanted.members.filter { $0.name != "code" }
            for member in members
            where !member.name.hasPrefix("$") && member.name != "fhir_comments" {
                guard let value = found[member.name] else {
                    if optional.contains(member.name)
                        || member.value.array?.allSatisfy(isOptional) == true
                    {
                        continue
                    }
                    return "\(path): no \(member.name)"
                }
                if isMessage(member.name, in: expected), value.string?.isEmpty == false { continue }
                if let found = difference(member.value, value, at: path + "." + member.name) {
                    return found
                }
            }
            return nil
        case (.array(let all), .array(var rest)):
            let wanted = all.filter { $0["$only$"] == nil || $0["$only$"] == "version:4" }
            func key(_ item: JSONValue) -> String? {
                (item["code"] ?? item["name"])?.string.flatMap { $0.hasPrefix("$") ? nil : $0 }
            }
            var places = Dictionary(grouping: rest.indices) { key(rest[$0]) }
            for item in wanted.filter({ !isOptional($0) }) + wanted.filter(isOptional) {
                let candidates = (key(item).map { places[$0] ?? [] } ?? Array(rest.indices)).filter
                { rest[$0] != .null }
                if let at = candidates.first(where: { difference(item, rest[$0]) == nil }) {
                    rest[at] = .null
                    places[key(item)]?.removeAll { $0 == at }
                } else if !isOptional(item) {
                    let place = "\(path)[\(key(item) ?? "")]"
                    return candidates.first.flatMap { difference(item, rest[$0], at: place) }
                        ?? "\(place): missing"
                }
            }
            return rest.first { $0 != .null }.map { "\(path): unexpected item \($0)" }
        case (.string(let pattern), .string(let text)) where matches(text, pattern): return nil
        default: return expected == actual ? nil : "\(path): \(actual) is not \(expected)"
        }
    }

    private static func isOptional(_ item: JSONValue) -> Bool {
        [true, "!tx.fhir.org", "warning:version", "version:4"].contains(item["$optional$"])
    }

    private static func isMessage(_ name: String, in parent: JSONValue) -> Bool {
        if name == "text" {
            return parent["coding"]?.array?.first?["system"]?.string?.hasSuffix("tx-issue-type")
                == true
        }
        return name == "valueString"
            && (["message", "warning", "error"].contains(parent["name"]?.string)
                || parent["url"]?.string?.hasSuffix("-unclosed-reason") == true)
    }

    private static func matches(_ text: String, _ pattern: String) -> Bool {
        func fits(_ regex: String) -> Bool {
            text.range(of: "^\(regex)$", options: .regularExpression) != nil
        }
        switch pattern {
        case "$$": return true
        case "$id$": return fits("[A-Za-z0-9.-]{1,64}")
        case "$uuid$": return fits("urn:uuid:[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
        case "$instant$": return fits(#"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)"#)
        case _ where pattern.hasPrefix("$choice:"):
            return pattern.dropFirst(8).dropLast().split(separator: "|").contains(text[...])
        case _ where pattern.hasSuffix("$version$"): return text == pattern.dropLast(9) + "4.0.1"
        default: return text == pattern
        }
    }
}

/// The conversions between R5 and R4 that HL7's runner makes.
enum CrossVersion {
    private static let equivalences: [String: JSONValue] = [
        "equivalent": "equivalent", "related-to": "relatedto", "not-related-to": "disjoint",
        "source-is-narrower-than-target": "wider", "source-is-broader-than-target": "narrower",
    ]

    static func r4(_ value: JSONValue) -> JSONValue {
        guard var object = value.object else {
            return value.array.map { .array($0.map(r4)) } ?? value
        }
        object.mapValues { r4($1) }
        func move(_ name: String, to path: String, _ make: (JSONValue) -> JSONObject.Member) {
            guard let moved = object[name] else { return }
            let url = JSONObject.Member("url", .string(JSONValue.r5Element + path))
            let added = (moved.array ?? [moved]).map {
                JSONValue.object(JSONObject([url, make($0)]))
            }
            object["extension"] = .array((object["extension"]?.array ?? []) + added)
            object[name] = nil
        }
        if object["op"] == "child-of" || object["op"] == "descendent-leaf" {
            move("op", to: "ValueSet.compose.include.filter.op") { .init("valueCode", $0) }
        } else if object["timestamp"] != nil {
            move("property", to: "ValueSet.expansion.property") {
                .init("extension", [["url": "code", "valueCode": $0["code"] ?? .null]])
            }
        } else if object["mode"] != nil {
            move("relationship", to: "ConceptMap.group.unmapped.relationship") {
                .init("valueCode", $0)
            }
        } else if let relationship = object["relationship"]?.string {
            (object["equivalence"], object["relationship"]) = (equivalences[relationship], nil)
        } else if object["noMap"] == true {
            (object["target"], object["noMap"]) = ([["equivalence": "unmatched"]], nil)
        }
        for end in ["source", "target"] {
            if let scope = object[end + "ScopeUri"] {
                (object[end + "Uri"], object[end + "ScopeUri"]) = (scope, nil)
            }
        }
        return .object(object)
    }

    /// Turns the extensions for an expansion's properties back into elements.
    static func r5(_ value: JSONValue) -> JSONValue {
        guard var object = value.object else {
            return value.array.map { .array($0.map(r5)) } ?? value
        }
        object.mapValues { r5($1) }
        let properties =
            value.extensions("expansion.property") + value.extensions("contains.property")
        if properties.isEmpty { return .object(object) }
        object["property"] = .array(
            properties.map { property in
                .object(
                    JSONObject(
                        property.items("extension").compactMap { part in
                            part.choice("value").map {
                                part["url"] == "value"
                                    ? $0 : .init(part["url"]?.string ?? "", $0.value)
                            }
                        }))
            })
        let others = value.items("extension").filter { !properties.contains($0) }
        object["extension"] = others.isEmpty ? nil : .array(others)
        return .object(object)
    }
}
