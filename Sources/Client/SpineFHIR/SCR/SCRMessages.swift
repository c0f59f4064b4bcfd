import Foundation

private typealias E = EPSElements

/// A GP summary with a new UUID. It replaces all of the previous one.
public struct SCRUpload: Sendable, Encodable {
    /// A heading and its content.
    public struct Section: Sendable {
        let json: FHIRJSON

        /// - Parameter text: plain text. Each line becomes a paragraph.
        public init(title: String, text: String) {
            let entities: [Unicode.Scalar: String] = ["&": "&amp;", "<": "&lt;", ">": "&gt;"]
            let paragraphs = text.split(whereSeparator: \.isNewline).map { line in
                "<p>" + line.unicodeScalars.map { entities[$0] ?? String($0) }.joined() + "</p>"
            }
            let div = "<div xmlns=\"http://www.w3.org/1999/xhtml\">\(paragraphs.joined())</div>"
            json = [
                "title": FHIRJSON(title), "text": ["status": "generated", "div": FHIRJSON(div)],
            ]
        }
    }

    /// The summary's UUID.
    public let id: String
    /// The Bundle, whose first entry is the Composition. You can add coded entries.
    public var body: FHIRJSON

    /// - Parameters:
    ///   - practice: the author's ODS code.
    ///   - previous: the UUID of the latest summary; nil for the patient's first.
    ///   - merged: the UUIDs of the summaries of merged records whose content this one takes over.
    public init(
        nhsNumber: String, practice: String, sections: [Section], replacing previous: String?,
        merged: [String] = []
    ) {
        let (id, patientURL) = (UUID.newText(), UUID.newURN())
        let relations = ([previous].compactMap(\.self) + merged).map { other -> FHIRJSON in
            ["code": "replaces", "targetIdentifier": E.uuid(other)]
        }
        let title = "General Practice Summary"
        let composition: FHIRJSON = [
            "resourceType": "Composition", "identifier": E.uuid(id), "status": "final",
            "type": E.concept(E.snomed, "196981000000101", title),
            "subject": E.reference(patientURL),
            "date": E.now(), "author": [E.organisation(practice)], "title": FHIRJSON(title),
            "relatesTo": E.list(relations), "section": E.list(sections.map(\.json)),
        ]
        let patient: FHIRJSON = [
            "resourceType": "Patient", "identifier": [E.identifier("nhs-number", nhsNumber)],
        ]
        let entries: FHIRJSON = [
            ["fullUrl": "urn:uuid:\(id)", "resource": composition],
            ["fullUrl": FHIRJSON(patientURL), "resource": patient],
        ]
        self.id = id
        body = [
            "resourceType": "Bundle", "identifier": E.uuid(), "type": "document",
            "timestamp": E.now(), "entry": entries,
        ]
    }

    /// Encodes the body.
    public func encode(to encoder: any Encoder) throws { try body.encode(to: encoder) }
}

/// Tells a privacy officer that someone has viewed a summary without the usual grounds.
public struct SCRAlert: Sendable, Encodable {
    /// What the viewer lacked.
    public enum Kind: String, Sendable {
        /// A recorded relationship with the patient.
        case selfClaimedRelationship = "1"
        /// The patient's permission.
        case access = "2"
    }

    /// Why the summary was viewed.
    public enum Reason: Sendable {
        /// `other` is only for a self-claimed relationship.
        case publicInterest, statute, courtOrder, emergency, other
    }

    /// The AuditEvent.
    public var body: FHIRJSON

    /// - Parameters:
    ///   - organisation: the viewer's ODS code.
    ///   - userID: the viewer's SDS user ID.
    ///   - systemID: the ASID of the calling system.
    public init(
        _ kind: Kind, reason: Reason, message: String, nhsNumber: String, summaryID: String,
        organisation: String, userID: String, systemID: String
    ) {
        let code =
            switch reason {
            case .publicInterest: "1"
            case .statute: "2"
            case .courtOrder: "3"
            case .emergency: kind == .access ? "5" : "4"
            case .other: "6"
            }
        let user: FHIRJSON = ["identifier": E.identifier("sds-user-id", userID)]
        let agents = [E.patient(nhsNumber), E.organisation(organisation), user].map {
            who -> FHIRJSON in
            ["who": who, "requestor": false]
        }
        let note: FHIRJSON = [
            "url": FHIRJSON(E.extensionURL("SCR-NotificationMessage")),
            "valueString": FHIRJSON(message),
        ]
        body = [
            "resourceType": "AuditEvent", "extension": [note],
            "type": E.coding(E.codeSystem("SCR-AlertType"), kind.rawValue),
            "subtype": [E.coding(E.codeSystem("SCR-AlertReason"), code)], "recorded": E.now(),
            "agent": FHIRJSON(agents),
            "source": ["observer": ["identifier": E.identifier("nhsSpineASID", systemID)]],
            "entity": [["what": ["identifier": E.uuid(summaryID)]]],
        ]
    }

    /// Encodes the body.
    public func encode(to encoder: any Encoder) throws { try body.encode(to: encoder) }
}
