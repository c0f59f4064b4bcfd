/// A StructureDefinition for which no snapshot can be generated.
package struct ProfileError: Error, Equatable, Sendable, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}

package enum ProfileLimits {
    /// Base profiles and type profiles that one snapshot needs, one inside another.
    package static let derivationDepthMax = 16
    /// The elements of a differential, and of a snapshot written as JSON.
    package static let elementsMax = 10_000
    /// The parts of an element id or a discriminator path. A reslice counts as a part.
    package static let pathDepthMax = 24
    /// Elements, slices and profiles that are checked one inside another. Deeper is an error.
    package static let checkDepthMax = 64
    /// Elements visited and values compared in one validation. More is an error.
    package static let stepsMax = 5_000_000
    /// The FHIRPath steps for one constraint on one element. More is an error.
    package static let constraintStepsMax = 1_000_000
}
