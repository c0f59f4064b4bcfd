await Prescriptions.main()
