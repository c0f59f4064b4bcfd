/// The inputs of an evaluation other than its context. A function whose hook is missing throws,
/// unless its description here says otherwise.
package struct FHIRPathEnvironment {
    /// `%resource`. The default is the resource around the context node.
    package var resource: FHIRNode?
    /// Further `%name` variables.
    package var variables: [String: FHIRPathCollection] = [:]
    /// The date-time for `now()`, `today()` and `timeOfDay()`.
    package var now: Temporal?
    package var stepLimit = FHIRPathLimits.stepsDefault
    /// Receives the steps that an evaluation has taken, also after a failure.
    package var reportSteps: ((Int) -> Void)?
    /// Makes `|` keep equal items. Search indexing needs both 1 g and 1000 mg, which are equal.
    package var unionKeepsDuplicates = false

    /// Finds the target of a reference that is neither contained nor in the enclosing Bundle.
    /// Without the hook, such references resolve to nothing. See `FHIRNode.placeholder`.
    package var resolve: ((_ reference: String) -> FHIRNode?)?
    /// Whether a string, code, Coding or CodeableConcept is in a value set; nil if the hook does not
    /// know the value set. The value sets of R4's required bindings are the fallback.
    package var memberOf: ((_ item: FHIRPathValue, _ valueSet: String) -> Bool?)?
    /// Whether a node conforms to a profile; nil if the profile is unknown, which is an error.
    package var conformsTo: ((_ node: FHIRNode, _ profile: String) -> Bool?)?
    /// Whether the first Coding or CodeableConcept subsumes the second; nil gives an empty result.
    package var subsumes: ((_ general: FHIRNode, _ specific: FHIRNode) -> Bool?)?
    /// Whether XHTML follows the rules for a narrative.
    package var htmlChecks: ((_ xhtml: String) -> Bool)?
    /// Receives the output of `trace()`, which is discarded without the hook.
    package var trace: ((_ name: String, _ items: FHIRPathCollection) -> Void)?

    package init(resource: FHIRNode? = nil, now: Temporal? = nil) {
        self.resource = resource
        self.now = now
    }
}
