DO $$ BEGIN
    IF current_setting('shared_preload_libraries') = '' THEN
        RAISE 'the extension must be in shared_preload_libraries';
    END IF;
END $$;
