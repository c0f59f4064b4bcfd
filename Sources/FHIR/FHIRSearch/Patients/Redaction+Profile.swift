import JSON

extension Redaction {
    /// The elements that one kind of response keeps or hides for a restricted patient.
    package final class Profile: Sendable {
        /// The record policy's (docs/reference/record-policy.md).
        package static let standard = Profile()

        /// No profile may keep these elements of a person.
        private static let locating: Set<String> = [
            "address", "telecom", "contact", "generalPractitioner", "managingOrganization", "text",
            "contained", "photo",
        ]

        let ofVeryRestricted: Set<String>
        let ofRestricted: Set<String>
        let placeholders: JSONObject
        let hiddenElements: Set<String>
        let hiddenInEntries: [(type: String?, path: [String])]
        let label: JSONValue?
        /// Whether a caller with the right `spine/restricted` gets the response unredacted.
        package let isOverridable: Bool

        /// - Parameters:
        ///   - always: the elements that remain of a person labelled `V` or `R`.
        ///   - ifRestricted: the further ones for `R`, which also keeps the extensions that give no location.
        ///   - placeholders: elements that are added for `V`.
        ///   - hiddenElements: removed at any depth of the response, with every extension that is a reference.
        ///   - hiddenInEntries: removed from the resources of a Bundle; from those of any type if `type` is nil.
        ///   - label: a security label, which replaces the `meta` of a redacted response.
        package init(
            always: Set<String> = [
                "resourceType", "id", "meta", "identifier", "active", "link", "patient",
            ],
            ifRestricted: Set<String> = [
                "name", "gender", "birthDate", "deceasedBoolean", "deceasedDateTime",
                "multipleBirthBoolean", "multipleBirthInteger", "communication", "relationship",
            ],
            placeholders: JSONObject = JSONObject(), hiddenElements: Set<String> = [],
            hiddenInEntries: [(type: String?, path: [String])] = [], label: JSONValue? = nil,
            isOverridable: Bool = true
        ) {
            (ofVeryRestricted, ofRestricted) = (always, always.union(ifRestricted))
            precondition(
                ofRestricted.isDisjoint(with: Self.locating),
                "a redaction profile keeps an element that locates a person")
            (self.placeholders, self.label, self.isOverridable) = (
                placeholders, label, isOverridable
            )
            (self.hiddenElements, self.hiddenInEntries) = (hiddenElements, hiddenInEntries)
        }
    }
}
