/// Why an expression constraint or a post-coordinated expression was refused.
package struct LanguageError: Error, Equatable, CustomStringConvertible {
    package enum Kind: Sendable {
        case syntax
        /// The text is beyond a limit on length or nesting.
        case tooLarge
        /// The edition lacks a concept, reference set, dialect or identifier that the text names.
        case unknownConcept
        /// The text is well formed, but has no result that is a set of concepts.
        case unsupported
        /// An expression breaks a rule of the concept model.
        case conceptModel
        /// The answer would need a description logic classifier.
        case undecidable
    }

    package let kind: Kind
    package let description: String

    init(_ kind: Kind, _ description: String) {
        self.kind = kind
        self.description = description
    }
}
