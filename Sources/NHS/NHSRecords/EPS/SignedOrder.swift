import FHIRCore
import JSON
import Primitives

/// An order as its signature sees it (docs/formats/prescription-signature.md). Times are in seconds since 1970.
package struct SignedOrder {
    private let reader: MessageReader

    package init(_ bundle: JSONValue) { reader = MessageReader(body: bundle) }

    /// A second signature is refused: its time and signer would be unverified.
    package func signature() throws(SignatureFault) -> (xml: XMLSignature, time: Int) {
        let all = reader.resources("Provenance").flatMap { $0.items("signature") }
        guard all.count == 1, let data = all[0]["data"]?.string,
            let time = all[0]["when"]?.string.flatMap({ DateInterval($0, zone: .utc) })
        else { throw SignatureFault("the order must have one signature, with when and data") }
        let isShort = data.utf8.count <= 2 * XMLSignature.bytesMax
        let xml: Bytes? = isShort ? Base64.standard.decode(leniently: data) : nil
        return (try XMLSignature(xml ?? []), Int(time.lower / 1_000_000))
    }

    /// Whether each item's requester has this SDS user ID, and no other.
    package func isRequested(by user: String) -> Bool {
        reader.resources("MedicationRequest").allSatisfy { item in
            let person = reader.target(item["requester"], from: item)?["practitioner"]
            let listed = reader.target(person, from: item)?.items("identifier") ?? []
            let ids = (listed + [person?["identifier"] ?? .null]).filter {
                $0["system"] == "https://fhir.nhs.uk/Id/sds-user-id"
            }
            return !ids.isEmpty && ids.allSatisfy { $0["value"]?.string == user }
        }
    }

    /// Version 1. Stored orders are verified against it at each release, so it must never change.
    package func canonicalForm(signedAt time: Int) throws(SignatureFault) -> Bytes {
        let all: [JSONValue] = reader.body.items("entry")
        let urls: [String] = all.compactMap { $0["fullUrl"]?.string }
        guard Set(urls).count == urls.count else {
            throw SignatureFault("two entries have the same fullUrl")
        }
        let types: [String] = all.map { $0["resource"]?["resourceType"]?.string ?? "" }
        let entries: [JSONValue] = all.indices
            .filter { types[$0] != "MessageHeader" && types[$0] != "Provenance" }
            .sorted { types[$0] < types[$1] }.map { all[$0] }
        var form = Canonicaliser()
        for (index, entry) in entries.enumerated() {
            if let url = entry["fullUrl"]?.string { form.indexes[url] = index }
        }
        var text = Bytes("[\"spine-eps-order-1\",\(time),".utf8)
        text.reserveCapacity(4_096)
        JSONValue.array(entries.map { Self.covered($0["resource"] ?? .null) })
            .writeSorted(into: &text) { form.canonical($1, named: $0) }
        let named: [JSONValue] = form.dependsOnNames ? entries : []
        let names: [JSONValue] = named.map {
            [$0["fullUrl"] ?? .null, $0["resource"]?["id"] ?? .null]
        }
        text.append(UInt8(ascii: ","))
        JSONValue.array(names).write(into: &text)
        text.append(UInt8(ascii: "]"))
        return text
    }

    /// The patient may choose another pharmacy after the prescriber has signed.
    private static func covered(_ resource: JSONValue) -> JSONValue {
        resource.with("id", nil).with("meta", nil)
            .with("dispenseRequest", resource["dispenseRequest"]?.with("performer", nil))
    }

    private struct Canonicaliser {
        var indexes: [String: Int] = [:]
        /// A reader could resolve a reference such as `Medication/a` by an entry's id or URL.
        var dependsOnNames = false

        mutating func canonical(_ value: JSONValue, named name: String) -> JSONValue {
            switch value {
            case .string(let text) where sameScalars(name, "reference"):
                if let index = indexes[text] { return .string("entry:\(index)") }
                if text.utf8.contains(UInt8(ascii: "/")) { dependsOnNames = true }
                return .string("url:" + text)
            case .number(var digits)
            where digits.contains(".") && !digits.contains(where: \.isLetter):
                while digits.last == "0" { digits.removeLast() }
                return .number(digits.last == "." ? String(digits.dropLast()) : digits)
            default: return value
            }
        }
    }
}

extension PrescriptionResponses {
    /// The response of `$prepare`.
    package static func prepared(
        digest: Bytes, _ algorithm: XMLSignature.Algorithm, at seconds: Int
    )
        -> JSONValue
    {
        let time = Moment.instant(microseconds: UInt64(seconds) * 1_000_000).prefix(19)
        let values: KeyValuePairs<String, String> = [
            "digest": XMLSignature.base64(algorithm.signedInfo(digest: digest)),
            "timestamp": "\(time)+00:00", "algorithm": algorithm.rawValue,
        ]
        let parameters: [JSONValue] = values.map {
            ["name": .string($0), "valueString": .string($1)]
        }
        return ["resourceType": "Parameters", "parameter": .array(parameters)]
    }

    /// Precedes an order in `failedPrescriptions`.
    package static func invalidSignature(of order: JSONValue, id: String, _ diagnostics: String)
        -> JSONValue
    {
        let code = EPSTerms.coding(
            "Spine-ErrorOrWarningCode", "INVALID_VALUE", "Signature is invalid.")
        let issue: JSONValue = [
            "severity": "error", "code": "invalid", "details": ["coding": [code]],
            "diagnostics": .string(diagnostics), "expression": ["Provenance.signature.data"],
        ]
        let name =
            order["identifier"] ?? EPSTerms.identifier(EPSTerms.uuid, order["id"]?.string ?? id)
        let link = EPSTerms.part(
            EPSTerms.url("Spine-supportingInfo-prescription"), "valueReference",
            ["identifier": name])
        return [
            "resourceType": "OperationOutcome", "id": .string(id),
            "meta": ["lastUpdated": order["meta"]?["lastUpdated"] ?? .null], "extension": [link],
            "issue": [issue],
        ]
    }
}
